//! Rule 7, no residue: a claim that is not allowed to queue leaves no state behind when it is refused. Queues are
//! served in order.
use lock_core::Attempt;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;

cases! { "7_no_trace":
    refused_tries_leave_nothing_behind,
    tries_that_meet_leave_nothing_behind,
    a_refused_try_leaves_the_holder_as_it_was,
    a_refused_try_does_not_stand_before_a_waiter needs Fifo,
    a_try_does_not_overtake_a_waiter needs Fifo,
    waiters_are_served_in_order needs Fifo,
    waiters_for_names_that_are_almost_the_same_are_independent needs Fifo,
}

/// Field case A29: refused claims leave no queue entry behind if they are not allowed to queue.
async fn refused_tries_leave_nothing_behind(t: &Trial) {
    let (mut holder, other) = (t.contender(), t.contender());
    holder.acquires().await;
    for _ in 0..20 {
        other.sibling().is_refused().await;
    }
    holder.releases().await;
    let seen = t.holder().await;
    ensure!(seen.is_none(), "the lock still has a holder after refused attempts and a release: {seen:?}");
    t.contender().acquires().await;
}

/// Concurrent attempts may all be refused if the service needs a quorum. Even then, the lock is free afterwards.
async fn tries_that_meet_leave_nothing_behind(t: &Trial) {
    let clients: Vec<_> = (0..4).map(|_| t.contender()).collect();
    for _ in 0..5 {
        let attempts = clients.iter().map(|client| {
            let mut contender = client.sibling();
            tokio::spawn(async move {
                if let Attempt::Granted(_) = contender.tries_to_acquire().await.response {
                    contender.releases().await;
                }
            })
        });
        t.join_all(attempts).await;
        let mut next = clients[0].sibling();
        next.acquires().await;
        next.releases().await;
    }
}

async fn a_refused_try_leaves_the_holder_as_it_was(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    let before = t.holder().await.map(|holder| (holder.owner, holder.token, holder.label, holder.since));
    t.contender().with_ttl(t.ttl()).is_refused().await;
    let after = t.holder().await.map(|holder| (holder.owner, holder.token, holder.label, holder.since));
    ensure!(before.is_some(), "{holder} holds the lock, but inspect reports no holder");
    ensure!(after == before, "a refused attempt changed the holder from {before:?} to {after:?}");
}

/// A refused claim does not block a waiter if that claim is not allowed to queue.
async fn a_refused_try_does_not_stand_before_a_waiter(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().queueing().connected().await;
    let mut later = t.contender().connected().await;
    holder.acquires().await;
    t.contender().is_refused().await;
    waiter.is_refused().await;
    later.is_refused().await;
    holder.releases().await;
    waiter.acquires().await;
}

/// The lock is free, but reserved for a waiter that has not retried yet.
async fn a_try_does_not_overtake_a_waiter(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().queueing();
    holder.acquires().await;
    waiter.is_refused().await;
    holder.releases().await;
    t.contender().is_refused().await;
    waiter.acquires().await;
}

/// Field case A40, without its dead waiters: live waiters are served in the order in which they queued.
async fn waiters_are_served_in_order(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    let mut waiters: Vec<_> = (0..5).map(|_| t.contender().queueing()).collect();
    for waiter in &mut waiters {
        waiter.is_refused().await;
    }
    for next in 0..waiters.len() {
        // Later waiters retry in reverse order, which must not change their positions.
        for behind in waiters[next..].iter_mut().rev() {
            behind.is_refused().await;
        }
        holder.releases().await;
        for behind in waiters[next + 1..].iter_mut().rev() {
            behind.is_refused().await;
        }
        waiters[next].acquires().await;
        std::mem::swap(&mut holder, &mut waiters[next]);
    }
}

/// Field case A27: each name has its own queue, even if the service uses names as paths or key prefixes.
async fn waiters_for_names_that_are_almost_the_same_are_independent(t: &Trial) {
    let one = t.contender();
    let names = ["", "/", "/b", "//b", "b", "/b/c"].map(|suffix| t.name_with(suffix));
    let mut pairs = Vec::new();
    for name in &names {
        let mut holder = one.sibling_for(name);
        let mut waiter = one.sibling_for(name).queueing();
        holder.acquires().await;
        waiter.is_refused().await;
        pairs.push((holder, waiter));
    }
    for (holder, waiter) in &mut pairs {
        holder.releases().await;
        waiter.acquires().await;
    }
    for (_, waiter) in pairs {
        waiter.releases().await;
        one.sibling_for(waiter.name()).acquires().await;
    }
}
