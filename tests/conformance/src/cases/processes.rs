//! Child processes are paused and killed. Their locks expire on time, and their late requests have no effect.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Attempt, BootTime, FencingToken};
use tokio::time::sleep;

use crate::history::{Line, What};
use crate::process::Process;
use crate::suite::case::cases;
use crate::suite::failure::{ensure, too_slow};
use crate::trial::client_checks::{GuardChecks, LockChecks};
use crate::{Contender, Seed, Trial};

cases! { "processes":
    a_lock_is_held_against_other_processes needs Processes,
    the_lock_of_a_killed_process_comes_free_in_time needs Processes,
    the_lock_of_a_process_that_ends_without_a_release_comes_free_in_time needs Processes,
    a_process_killed_at_any_moment_of_an_acquire_blocks_nobody needs Processes,
    a_holder_that_was_stopped_too_long_knows_it_at_once needs Processes,
    a_holder_that_was_stopped_too_long_does_not_revive_a_free_lock needs Processes,
    killed_waiters_do_not_hold_up_the_living needs Processes,
    waiters_of_several_processes_are_served_in_order needs Processes Fifo,
}

async fn a_lock_is_held_against_other_processes(t: &Trial) {
    let (mut first, mut second) = (t.process(), t.process());
    let token = first.acquires().await;
    second.is_refused().await;
    t.lock().is_refused().await;
    first.releases().await;
    let next = second.acquires().await;
    ensure!(token < next, "token {next} is not higher than token {token} of the previous process");
    first.is_refused().await;
    second.releases().await;
    t.lock().acquires_and_releases().await;
}

/// Field case A36: a killed holder's lock expires on time, and the next token is higher.
async fn the_lock_of_a_killed_process_comes_free_in_time(t: &Trial) {
    let mut last = None;
    for _ in 0..3 {
        let mut holder = t.process().with_ttl(t.ttl()).connected().await;
        let token = holder.acquires().await;
        let died_at = holder.kill();
        last = Some(ensure_lock_expires(t, died_at, last.max(Some(token))).await);
    }
}

async fn the_lock_of_a_process_that_ends_without_a_release_comes_free_in_time(t: &Trial) {
    let mut holder = t.process().with_ttl(t.ttl()).connected().await;
    let token = holder.acquires().await;
    let died_at = holder.exit().await;
    ensure_lock_expires(t, died_at, Some(token)).await;
}

/// Checks that the lock of a dead process is granted at the first attempt after its TTL, with a token above `last`.
/// Returns the new token.
async fn ensure_lock_expires(t: &Trial, died_at: BootTime, last: Option<FencingToken>) -> FencingToken {
    let mut next = t.contender();
    let token = acquire_after_expiry(t, died_at, &mut next).await;
    ensure!(last < Some(token), "token {token} is not higher than token {last:?} of the dead process");
    next.releases().await;
    token
}

/// Waits until every claim of a process that died at `died_at` must have expired, and then acquires the lock in one
/// attempt. The process must have used the short TTL, `t.ttl()`.
async fn acquire_after_expiry(t: &Trial, died_at: BootTime, next: &mut Contender) -> FencingToken {
    // The process's last request may still be in flight when the process dies, so allow for this much delay.
    let max_delay = t.ttl() / 2;
    t.clock().sleep_until(t.expired_by(died_at, t.ttl()) + max_delay).await;
    let attempt = next.tries_to_acquire().await;
    if let Attempt::Granted(grant) = attempt.response {
        return grant.token;
    }
    let took = attempt.received.since(attempt.sent);
    ensure!(took > max_delay, "the lock is still unavailable after its holder died and the TTL elapsed");
    too_slow("the service may have handled a request long after its process died")
}

/// Several processes acquire and release their locks in a tight loop, and are killed at a random moment.
async fn a_process_killed_at_any_moment_of_an_acquire_blocks_nobody(t: &Trial) {
    let seed = Seed::from_environment("processes::a_process_killed_at_any_moment_of_an_acquire_blocks_nobody");
    let killed = (0..4).map(|number| {
        let t = t.clone();
        let mut rng = seed.rng(number);
        tokio::spawn(async move {
            let name = t.name_with(format_args!("/{number}"));
            let last = Arc::new(Mutex::new(None));
            let recorded = Arc::clone(&last);
            let record = move |line| {
                if let Line::Event(event) = line
                    && let What::Granted { token, .. } = event.what
                {
                    *lock(&recorded) = Some(token);
                }
            };
            let mut process = t.recorded_process(record).with_name(name.clone()).with_ttl(t.ttl());
            let churning = process.churns();
            let has_begun = async {
                while lock(&last).is_none() {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            churning.runs_until(has_begun).await;
            sleep(Duration::from_micros(rng.u64(0..20_000))).await;
            let died_at = process.kill();
            let token = acquire_after_expiry(&t, died_at, &mut t.contender_for(&name)).await;
            let last = *lock(&last);
            let is_higher = last < Some(token);
            ensure!(is_higher, "token {token} is not higher than token {last:?} of the killed process; {seed}");
        })
    });
    t.join_all(killed).await;
}

/// Field cases A8 and A37: a resumed holder detects its loss before any request, and does not affect its successor.
async fn a_holder_that_was_stopped_too_long_knows_it_at_once(t: &Trial) {
    let mut holder = t.process().with_ttl(t.ttl()).connected().await;
    let token = holder.acquires().await;
    holder.pause();
    let successor = t.lock().acquires().await;
    resume_and_ensure_lost(&mut holder).await;
    ensure!(successor.is_held(), "a resumed process made its successor lose the lock: {successor:?}");
    ensure!(token < successor.token(), "token {} is not higher than the previous token {token}", successor.token());
    successor.releases().await;
}

/// Field case A8: during the holder's pause, a successor has acquired and released the lock.
async fn a_holder_that_was_stopped_too_long_does_not_revive_a_free_lock(t: &Trial) {
    let mut holder = t.process().with_ttl(t.ttl()).connected().await;
    holder.acquires().await;
    holder.pause();
    t.lock().acquires_and_releases().await;
    resume_and_ensure_lost(&mut holder).await;
    t.contender().acquires().await;
}

async fn resume_and_ensure_lost(holder: &mut Process) {
    // Write the command to the pipe before resuming, so that the process handles it first.
    let lease_check = holder.checks_lease();
    holder.resume();
    lease_check.reports_lost().await;
    holder.extend_reports_lost().await;
    holder.release_reports_not_held().await;
}

/// Field case A40: dead waiters delay a live one by one TTL in total, not by one each.
async fn killed_waiters_do_not_hold_up_the_living(t: &Trial) {
    let holder = t.lock().acquires().await;
    let mut waiters: Vec<_> = (0..5).map(|_| t.process().with_ttl(t.ttl())).collect();
    for waiter in &mut waiters {
        waiter.starts_acquiring().waits().await;
    }
    let mut live_waiter = t.contender().queueing();
    live_waiter.is_refused().await;
    let died_at = waiters.iter_mut().map(Process::kill).max().expect("there are five");
    holder.releases().await;
    acquire_after_expiry(t, died_at, &mut live_waiter).await;
}

/// Field case A40, without its dead waiters: live waiters are served in the order in which they queued.
async fn waiters_of_several_processes_are_served_in_order(t: &Trial) {
    let holder = t.lock().acquires().await;
    let mut waiters: Vec<_> = (0..5).map(|_| t.process()).collect();
    let mut waiting = Vec::new();
    for waiter in &mut waiters {
        let mut acquiring = waiter.starts_acquiring();
        acquiring.waits().await;
        waiting.push(acquiring);
    }
    let mut last = holder.token();
    holder.releases().await;
    for (number, (waiter, acquiring)) in waiters.iter_mut().zip(waiting).enumerate() {
        let token = acquiring.wait_for_grant().await;
        ensure!(last < token, "waiter {number} got token {token}, which is not higher than the previous token {last}");
        last = token;
        waiter.releases().await;
    }
}
