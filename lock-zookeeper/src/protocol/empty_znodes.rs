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

/// The container znodes that this client has created.
#[derive(Default)]
pub(crate) struct Containers {
    /// In the order in which they will be checked.
    created: Mutex<VecDeque<Container>>,
}

struct Container {
    path: String,
    /// Distinguishes the znode from a later one with the same path.
    czxid: i64,
}

impl Containers {
    /// Creates the znode of a lock, unless it exists.
    pub(crate) async fn create(&self, session: &Session, path: &str) -> Result<()> {
        let checks = if lock(&self.created).len() > KEPT { SWEEP_RATIO } else { 0 };
        let create = async {
            if let Some(czxid) = session.create_container(path).await? {
                lock(&self.created).push_back(Container { path: path.to_owned(), czxid });
            }
            Ok(())
        };
        let (result, ()) = tokio::join!(create, self.sweep(session, checks));
        result
    }

    /// Checks up to `count` znodes, and deletes the empty ones. After an error, a znode is left to the server.
    pub(crate) async fn sweep(&self, session: &Session, count: usize) {
        let count = count.min(lock(&self.created).len());
        stream::iter(0..count).for_each_concurrent(CONCURRENT_SWEEPS, |_| self.sweep_next(session)).await;
    }

    async fn sweep_next(&self, session: &Session) {
        let Some(container) = lock(&self.created).pop_front() else { return };
        let Ok(Some((_, stat))) = session.get(&container.path).await else { return };
        if stat.czxid != container.czxid {
            return;
        }
        if stat.num_children > 0 {
            lock(&self.created).push_back(container);
        } else {
            // The server rejects this if a claim has arrived meanwhile.
            let _ = session.delete(&container.path).await;
        }
    }
}

impl fmt::Debug for Containers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Containers({})", lock(&self.created).len())
    }
}
