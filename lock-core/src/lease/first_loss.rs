//! Waits for the loss of any one of several leases.
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::handle::Lease;
use crate::LossReason;
use crate::base::lock;
use crate::clock::NEVER;

/// Resolves to the index of a lease that is lost, and the reason. `leases` must be from one client, and not empty.
///
/// Like [`Lease::lost`], it notices an expiry before the keeper does. But a poll checks only the leases that have
/// changed, until the earliest deadline has passed. Otherwise a task that awaits something for each lease would take
/// quadratic time.
pub async fn first_loss(leases: &[Arc<Lease>]) -> (usize, LossReason) {
    if let [only] = leases {
        return (0, only.lost().await);
    }
    // No lease expires before this time.
    let earliest_deadline = Mutex::new(NEVER);
    let check = |index: usize| {
        if let Some(reason) = leases[index].loss() {
            return Some((index, reason));
        }
        let mut earliest = lock(&earliest_deadline);
        *earliest = leases[index].deadline().min(*earliest);
        None
    };
    let indexes = 0..leases.len();
    let mut changes = FuturesUnordered::from_iter(indexes.clone().map(|at| leases[at].wait_for(move || check(at))));
    poll_fn(|cx| {
        if let Poll::Ready(Some(loss)) = changes.poll_next_unpin(cx) {
            return Poll::Ready(loss);
        }
        // A fork loses all leases without a notification, which any one of them shows.
        if leases[0].loss().is_none() && leases[0].now() < *lock(&earliest_deadline) {
            return Poll::Pending;
        }
        *lock(&earliest_deadline) = NEVER;
        indexes.clone().find_map(check).map_or(Poll::Pending, Poll::Ready)
    })
    .await
}
