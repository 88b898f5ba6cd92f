//! Creates the znodes of locks, and deletes the empty ones, of which the server removes only 10,000 per minute.
//!
//! A client deletes only znodes that it created: it cannot distinguish another client's container from a persistent
//! znode that an operator or kazoo relies on.
use std::collections::VecDeque;
use std::fmt;
use std::sync::Mutex;

use futures_util::{StreamExt, stream};
use lock_core::Result;
use lock_core::internal::lock;

use crate::session::Session;

/// How many znodes are kept for reuse. Acquiring a lock that has no znode takes two more round trips.
const KEPT: usize = 512;

/// How many znodes are checked for each new one. More than one, so that sweeping outpaces creation although some
/// znodes are still in use.
const SWEEP_RATIO: usize = 2;

const CONCURRENT_SWEEPS: usize = 64;

/// The path and `czxid` of each znode that this client created, in the order in which they will be checked.
#[derive(Default)]
pub(crate) struct Containers(Mutex<VecDeque<(String, i64)>>);

impl Containers {
    /// Creates the znode of a lock, unless it exists.
    pub(crate) async fn create(&self, session: &Session, path: &str) -> Result<()> {
        let checks = if lock(&self.0).len() > KEPT { SWEEP_RATIO } else { 0 };
        let create = async {
            let czxid = session.create_container(path).await?;
            lock(&self.0).extend(czxid.map(|czxid| (path.to_owned(), czxid)));
            Ok(())
        };
        tokio::join!(create, self.sweep(session, checks)).0
    }

    /// Checks up to `count` znodes, and deletes the empty ones. After an error, a znode is left to the server.
    pub(crate) async fn sweep(&self, session: &Session, count: usize) {
        let check = |_| async move {
            let Some((path, czxid)) = lock(&self.0).pop_front() else { return };
            match session.get(&path).await {
                Ok(Some((_, stat))) if stat.czxid == czxid && stat.num_children > 0 => {
                    lock(&self.0).push_back((path, czxid));
                }
                // The server rejects this if a claim has arrived meanwhile.
                Ok(Some((_, stat))) if stat.czxid == czxid => _ = session.delete(&path).await,
                _ => {}
            }
        };
        let count = count.min(lock(&self.0).len());
        stream::iter(0..count).for_each_concurrent(CONCURRENT_SWEEPS, check).await;
    }
}

impl fmt::Debug for Containers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Containers({})", lock(&self.0).len())
    }
}
