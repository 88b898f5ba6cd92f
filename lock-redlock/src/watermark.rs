//! Stores each watermark on every server. The value of a watermark is the highest value that any server reports.
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use lock_core::internal::names_after;
use lock_core::{Error, ErrorKind, LockName, Page, Result};
use tokio::time::sleep;

use crate::broadcast::Servers;
use crate::broadcast::responses::{Response, always_usable, into_successes, never_usable};
use crate::error::require_majority;
use crate::instance::Instance;

/// How long a deletion waits before it checks the result. In this time, concurrent reads may write the value back.
const WRITE_BACK_TIME: Duration = Duration::from_millis(100);

const MAX_DELETIONS: usize = 5;

pub(crate) async fn raise<I: Instance>(servers: &Servers<I>, name: &LockName, to: u64) -> Result<u64> {
    let values = raise_everywhere(servers, name, to).await?;
    let highest = values.iter().copied().fold(to, u64::max);
    // The highest value must be on a majority before it is returned, so write it back if any server has a lower one.
    // This also repairs a server that has restarted empty.
    if values.iter().any(|value| *value < highest) {
        raise_everywhere(servers, name, highest).await?;
    }
    Ok(highest)
}

/// Raises the watermark on all servers, and returns the values of at least a majority. It waits briefly for the
/// remaining servers, since one of them may have the only copy of the highest value.
async fn raise_everywhere<I: Instance>(servers: &Servers<I>, name: &LockName, to: u64) -> Result<Vec<u64>> {
    let responses =
        servers.broadcast(|server| server.raise_watermark(name.clone(), to), is_complete, always_usable).await;
    require_majority(&responses).map_err(Error::with_possible_effect)?;
    Ok(into_successes(responses).collect())
}

/// Deletes a watermark repeatedly, until no server has it. One deletion may not be enough, since a concurrent read
/// restores the watermark from any remaining copy.
pub(crate) async fn clear<I: Instance>(servers: &Servers<I>, name: &LockName) -> Result<()> {
    let exists = |server: Arc<I>| {
        // Raising a watermark to 0 only reads it.
        server.raise_watermark(name.clone(), 0).map(|read| match read {
            // An invalid stored value causes this error. It counts as a copy, so that it is deleted too.
            Err(error) if error.kind() == ErrorKind::Denied => Ok(true),
            read => read.map(|value| value > 0),
        })
    };
    let mut context = "the watermark was not deleted, because that needs all servers";
    for _ in 0..MAX_DELETIONS {
        let has_copy = on_all_servers(servers, exists).await.map_err(|error| error.in_context(context))?;
        if !has_copy.contains(&true) {
            return Ok(());
        }
        context = "the watermark may be deleted on only some servers";
        let deleted = on_all_servers(servers, |server| server.clear_watermark(name.clone())).await;
        deleted.map_err(|error| error.in_context(context))?;
        sleep(WRITE_BACK_TIME).await;
    }
    Err(Error::new(ErrorKind::Unavailable, "the watermark was deleted, but other clients keep restoring it"))
}

/// Lists the watermarks. It waits for all servers instead of a majority, since one server may have the only copy of a
/// watermark.
pub(crate) async fn list<I: Instance>(servers: &Servers<I>, after: Option<&LockName>) -> Result<Page<LockName>> {
    let scans = join_all(servers.instances.iter().map(|server| Arc::clone(server).list_watermarks().map(Some))).await;
    require_majority(&scans)?;
    Ok(names_after(into_successes(scans).flatten(), after))
}

async fn on_all_servers<I: Instance, T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
    servers: &Servers<I>,
    request: impl Fn(Arc<I>) -> F,
) -> Result<Vec<T>> {
    let responses = servers.broadcast(request, is_complete, never_usable).await;
    let results = servers.instances.iter().zip(responses).map(|(server, response)| {
        response.unwrap_or_else(|| Err(Error::new(ErrorKind::Unavailable, format!("{server}: no response"))))
    });
    results.collect::<Result<_>>().map_err(Error::with_possible_effect)
}

fn is_complete<T>(responses: &[Response<T>]) -> bool {
    responses.iter().all(Option::is_some)
}
