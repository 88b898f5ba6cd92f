use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::{Claim, Watching};
use tokio::time::sleep;

use crate::RedlockBackend;
use crate::broadcast::release_retry::Member;
use crate::instance::Instance;
use crate::protocol::writer_intent::is_queued;

/// How long to wait before asking again while too few servers have a vote.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns when the watches of a majority have returned, or when the queue calls a claim that is in it.
pub(crate) async fn watch<I: Instance>(redlock: &RedlockBackend<I>, claim: &Claim, what: Watching) {
    let claim = Arc::new(claim.clone());
    if what == Watching::Turn && is_queued(&claim) {
        return Arc::clone(redlock.queue_server()).watch(claim, what).await;
    }
    let watch = |member: &Arc<Member<I>>| Arc::clone(&member.instance).watch(Arc::clone(&claim), what);
    let mut watches = redlock.members.iter().map(watch).collect::<FuturesUnordered<_>>();
    for _ in 0..redlock.majority() {
        watches.next().await;
    }
    // The way looks free, but nobody can get the lock while servers are missing, and no server reports when they are
    // back.
    if what == Watching::Turn && redlock.lacks_servers.load(Ordering::Relaxed) {
        sleep(PAUSE).await;
    }
}
