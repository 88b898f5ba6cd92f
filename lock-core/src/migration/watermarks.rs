//! Copies the watermarks of one service to the other, before a switch.
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::clients::Clients;
use super::pair::Side;
use crate::backend::is_in_namespace;
use crate::takeover::mark::{self, Mark};
use crate::{LockName, Result};

const CONCURRENT_COPIES: usize = 32;

/// How long a migrating holder may take to close the second copy of its takeover mark.
const CLOSE_TIME: Duration = Duration::from_secs(1);

/// Copies the watermarks of the service `from`, and returns their names.
///
/// Takeover marks are copied only while `from` is the `active` service. After the switch, clients may use only the
/// other service, so an open mark on `from` may have been waited out since.
pub(super) async fn copy(clients: &Clients, from: Side, active: Side) -> Result<Vec<LockName>> {
    let mut names = clients[from].list_watermarks().await.map_err(|error| error.in_context(from.role()))?;
    // Each namespace has its own migration.
    names.retain(|name| !is_in_namespace(name));
    if from != active {
        names.retain(|name| !mark::is_mark(name));
    }
    let copies = stream::iter(&names).map(async |name| {
        let watermark = Watermark { clients, name };
        if mark::is_mark(name) { watermark.copy_mark(from).await } else { watermark.copy(from).await }
    });
    copies.buffer_unordered(CONCURRENT_COPIES).try_collect::<()>().await?;
    Ok(names)
}

struct Watermark<'a> {
    clients: &'a Clients,
    name: &'a LockName,
}

impl Watermark<'_> {
    async fn copy(&self, from: Side) -> Result<()> {
        let value = self.raise(from, 0).await?;
        self.raise(from.other(), value).await.map(drop)
    }

    /// Copies a takeover mark, so that the target is open if either copy was.
    async fn copy_mark(&self, from: Side) -> Result<()> {
        let target = Mark(self.raise(from.other(), 0).await?);
        let mut source = Mark(self.raise(from, 0).await?);
        if source.is_open() && target == source.closed() {
            // Either the two are unrelated, or their holder is closing both. Its mark must not be opened again.
            self.clients[from].sleep(CLOSE_TIME).await?;
            source = Mark(self.raise(from, 0).await?);
        }
        if target.is_open() && !source.is_open() {
            // Keep the target's sequence number, so that its holder can still close it.
            return Ok(());
        }
        self.raise(from.other(), source.merged(target).0).await.map(drop)
    }

    async fn raise(&self, side: Side, to: u64) -> Result<u64> {
        let raised = self.clients[side].raise_watermark(self.name, to).await;
        let name = self.name;
        raised.map_err(|error| error.in_context(format_args!("cannot copy the watermark {name:?}: {}", side.role())))
    }
}
