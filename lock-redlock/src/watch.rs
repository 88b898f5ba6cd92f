//! Notifies waiters, holders and observers by combining the watches of the servers.
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::{Claim, Mode, Watching};
use tokio::time::sleep;

use crate::broadcast::Servers;
use crate::instance::Instance;
use crate::protocol::acquire::Acquirer;
use crate::protocol::writer_intent::is_queued;

/// How long a waiter waits between attempts while too few servers can vote.
const NO_QUORUM_DELAY: Duration = Duration::from_secs(1);

/// Returns when the watches of a majority have returned, or, for a queued waiter, when the queue wakes it.
pub(crate) async fn watch<I: Instance>(servers: &Servers<I>, acquirer: &Acquirer<I>, claim: &Claim, what: Watching) {
    let claim = Arc::new(claim.clone());
    if what == Watching::Turn && is_queued(&claim) {
        return Arc::clone(servers.queue_server()).watch(claim, what).await;
    }

    let watch_server = |server: &Arc<I>| Arc::clone(server).watch(Arc::clone(&claim), what);
    let mut watches = servers.instances.iter().map(watch_server).collect::<FuturesUnordered<_>>();
    for _ in 0..servers.majority() {
        watches.next().await;
    }
    if what != Watching::Turn {
        return;
    }

    if acquirer.lacks_quorum() {
        // The lock looks free, but no client can acquire it without a quorum, and no notification reports that the
        // missing servers are back.
        sleep(NO_QUORUM_DELAY).await;
    } else if claim.may_queue && claim.mode == Mode::Exclusive {
        // This waiter is not queued, so a release wakes it together with all other waiters. A random delay keeps their
        // proposals from colliding.
        let delay = acquirer.collisions.delay_after_release(claim.owner);
        if !delay.is_zero() {
            sleep(delay).await;
        }
    }
}
