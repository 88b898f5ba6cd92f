//! A waiting writer is served or leaves no state behind, and every waiting reader is notified.
use lock_core::Attempt;
use tokio::time::sleep;

use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure};
use crate::{Contender, Trial};

cases! { "shared_waiting":
    a_waiting_writer_blocks_new_readers_but_not_extensions since 4 needs Shared,
    a_writer_that_gives_up_leaves_no_trace since 4 needs Shared,
    a_refused_reader_leaves_no_trace since 4 needs Shared,
    a_silent_writer_stops_blocking_readers since 4 needs Shared,
    a_queue_of_writer_reader_and_writer_drains since 4 needs Shared,
    all_readers_are_notified_after_a_writer since 4 needs Shared PushedWakeup,
    readers_are_notified_when_the_writer_ahead_gives_up since 4 needs Shared PushedWakeup,
    a_writer_is_notified_when_the_last_reader_leaves since 4 needs Shared PushedWakeup,
}

/// Returns a reader that holds the lock, and a writer that waits for it.
async fn reader_and_waiting_writer(t: &Trial) -> (Contender, Contender) {
    let mut reader = t.contender().shared();
    let mut writer = t.contender().queueing();
    reader.acquires().await;
    writer.is_refused().await;
    (reader, writer)
}

async fn a_waiting_writer_blocks_new_readers_but_not_extensions(t: &Trial) {
    let (mut reader, mut writer) = reader_and_waiting_writer(t).await;
    let mut later = t.contender().shared().queueing();
    reader.sibling().shared().is_refused().await;
    reader.extends().await;
    writer.is_refused().await;
    later.is_refused().await;
    reader.releases().await;
    writer.acquires().await;
    later.is_refused().await;
    writer.releases().await;
    later.acquires().await;
}

async fn a_writer_that_gives_up_leaves_no_trace(t: &Trial) {
    let (reader, writer) = reader_and_waiting_writer(t).await;
    writer.release_reports_not_held().await;
    reader.sibling().shared().acquires().await;

    let mut in_doubt = writer.sibling().queueing();
    in_doubt.loses_acquire_response().await;
    in_doubt.releases_if_held().await;
    reader.sibling().shared().acquires().await;

    // This writer is not allowed to queue, so the core would not release it. Its refused attempt must leave nothing
    // that blocks a reader.
    writer.sibling().is_refused().await;
    reader.sibling().shared().acquires().await;
}

async fn a_refused_reader_leaves_no_trace(t: &Trial) {
    let mut writer = t.contender();
    let mut reader = t.contender().shared().queueing();
    writer.acquires().await;
    reader.is_refused().await;
    reader.sibling().shared().is_refused().await;
    reader.release_reports_not_held().await;
    writer.releases().await;
    writer.sibling().acquires().await;
}

/// The queue entry of a writer that stops retrying expires, and then no longer blocks readers.
async fn a_silent_writer_stops_blocking_readers(t: &Trial) {
    let mut reader = t.contender().shared();
    let mut writer = t.contender().with_ttl(t.ttl()).queueing();
    reader.acquires().await;
    writer.is_refused().await;
    writer.waits_for_expiry().await;
    reader.sibling().shared().acquires().await;
}

async fn a_queue_of_writer_reader_and_writer_drains(t: &Trial) {
    let mut holder = t.contender();
    let mut waiters = vec![t.contender().shared().queueing(), t.contender().queueing()];
    holder.acquires().await;
    for waiter in &mut waiters {
        waiter.is_refused().await;
    }
    holder.releases().await;
    // The waiters may be served in any order, unless the backend declares one.
    let deadline = t.clock().now() + t.wait_limit();
    while !waiters.is_empty() {
        let mut waiter = waiters.remove(0);
        let attempt = waiter.tries_to_acquire().await;
        if let Attempt::Granted(_) = attempt.response {
            waiter.releases().await;
            continue;
        }
        ensure!(attempt.sent < deadline, "{waiter} is still refused {:?} after the last release", t.wait_limit());
        waiters.push(waiter);
        sleep(t.ttl() / 10).await;
    }
}

/// Checks that each waiter is refused at first, and that after `event` each one is notified and granted the lock. The
/// waiters do not release the lock.
async fn are_notified_by(t: &Trial, waiters: Vec<Contender>, event: impl Future<Output = ()>) {
    // Send the first attempts concurrently, to save time. Nothing renews the waiters' queue entries, and a backend may
    // drop them after a few seconds.
    let refusals = waiters.into_iter().map(|mut waiter| {
        tokio::spawn(async move {
            waiter.is_refused().await;
            waiter
        })
    });
    let waiting = Vec::from_iter(t.join_all(refusals).await.into_iter().map(|mut waiter| {
        let wait_limit = t.wait_limit();
        let backoff = t.ttl() / 10;
        tokio::spawn(async move {
            loop {
                let was_notified = waiter.watches_for(wait_limit).await;
                match waiter.tries_to_acquire().await.response {
                    Attempt::Granted(_) if was_notified => return,
                    Attempt::Granted(_) => bail!("the lock was available to {waiter}, but watch did not return"),
                    Attempt::Contended(_) => ensure!(was_notified, "{waiter} is still refused after {wait_limit:?}"),
                }
                sleep(backoff).await;
            }
        })
    }));
    sleep(t.ttl() / 10).await;
    event.await;
    t.join_all(waiting).await;
}

/// Returns four readers on two clients. All but the last reader are allowed to queue.
fn readers(t: &Trial) -> Vec<Contender> {
    let (one, other) = (t.contender(), t.contender());
    let readers = [one.sibling().queueing(), other.sibling().queueing(), one.sibling().queueing(), other];
    readers.map(Contender::shared).into()
}

async fn all_readers_are_notified_after_a_writer(t: &Trial) {
    let mut writer = t.contender();
    writer.acquires().await;
    are_notified_by(t, readers(t), writer.releases()).await;
}

async fn readers_are_notified_when_the_writer_ahead_gives_up(t: &Trial) {
    let (_reader, writer) = reader_and_waiting_writer(t).await;
    are_notified_by(t, readers(t), writer.release_reports_not_held()).await;
}

async fn a_writer_is_notified_when_the_last_reader_leaves(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    for (number, may_queue) in [true, false].into_iter().enumerate() {
        let name = t.name_with(number);
        let mut readers = [(); 3].map(|()| one.sibling_for(&name).shared());
        for reader in &mut readers {
            reader.acquires().await;
        }
        let writer = other.sibling_for(&name);
        let releases = async {
            for index in [2, 0, 1] {
                readers[index].releases().await;
            }
        };
        let writer = if may_queue { writer.queueing() } else { writer };
        are_notified_by(t, vec![writer], releases).await;
    }
}
