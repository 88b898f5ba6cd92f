//! Other processes, which are stopped and killed: their locks are free in time, and their late requests do nothing.
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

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

/// Field case A36: the next token is higher, whatever became of the holder.
async fn the_lock_of_a_killed_process_comes_free_in_time(t: &Trial) {
    let mut last = None;
    for _ in 0..3 {
        let mut holder = t.process().with_ttl(t.ttl());
        let token = holder.acquires().await;
        let dead = holder.kill();
        last = Some(comes_free(t, dead, last.max(Some(token))).await);
    }
}

async fn the_lock_of_a_process_that_ends_without_a_release_comes_free_in_time(t: &Trial) {
    let mut holder = t.process().with_ttl(t.ttl());
    let token = holder.acquires().await;
    let dead = holder.exit().await;
    comes_free(t, dead, Some(token)).await;
}

/// What a process with the short ttl had when it died is over; somebody asks once and gets it, with a higher token.
async fn comes_free(t: &Trial, dead: BootTime, last: Option<FencingToken>) -> FencingToken {
    let mut next = t.contender();
    let token = inherits(t, dead, &mut next).await;
    ensure!(last < Some(token), "token {token} is not higher than token {last:?} of the dead process");
    next.releases().await;
    token
}

/// Asks once, when nothing can be left of a process with the short ttl that died at `dead`, and gets the lock.
async fn inherits(t: &Trial, dead: BootTime, next: &mut Contender) -> FencingToken {
    // The last that the process sent may be done after its death.
    let late = t.ttl() / 2;
    t.clock().sleep_until(t.expired_by(dead, t.ttl()) + late).await;
    let told = next.tries_to_acquire().await;
    if let Attempt::Granted(grant) = told.response {
        return grant.token;
    }
    let took = told.received.since(told.sent);
    ensure!(took > late, "the lock is still unavailable after its holder died and the TTL elapsed");
    too_slow("the service may have handled a request long after its process died")
}

/// Several processes take their locks and give them back as fast as they can, and are killed then.
async fn a_process_killed_at_any_moment_of_an_acquire_blocks_nobody(t: &Trial) {
    let seed = Seed::from_environment("processes::a_process_killed_at_any_moment_of_an_acquire_blocks_nobody");
    let killed = (0..4).map(|number| {
        let (t, mut rng) = (t.clone(), seed.rng(number));
        tokio::spawn(async move {
            let name = t.name_with(format_args!("/{number}"));
            let last = Arc::new(Mutex::new(None));
            let told = Arc::clone(&last);
            let tell = move |line| {
                if let Line::Event(event) = line
                    && let What::Granted { token, .. } = event.what
                {
                    *told.lock().unwrap_or_else(PoisonError::into_inner) = Some(token);
                }
            };
            let mut process = t.recorded_process(tell).with_name(name.clone()).with_ttl(t.ttl());
            let churning = process.churns();
            let has_begun = async {
                while last.lock().unwrap_or_else(PoisonError::into_inner).is_none() {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            churning.runs_until(has_begun).await;
            sleep(Duration::from_micros(rng.u64(0..20_000))).await;
            let dead = process.kill();
            let token = inherits(&t, dead, &mut t.contender_for(&name)).await;
            let last = *last.lock().unwrap_or_else(PoisonError::into_inner);
            ensure!(
                last < Some(token),
                "token {token} is not higher than token {last:?} of the killed process; {seed}"
            );
        })
    });
    t.join_all(killed.collect::<Vec<_>>()).await;
}

/// Field cases A8 and A37: it knows that before it has asked anybody, and does not disturb its successor.
async fn a_holder_that_was_stopped_too_long_knows_it_at_once(t: &Trial) {
    let mut holder = t.process().with_ttl(t.ttl());
    let token = holder.acquires().await;
    holder.pause();
    let successor = t.lock().acquires().await;
    wakes_up_without_its_lock(&mut holder).await;
    ensure!(successor.is_held(), "a resumed process made its successor lose the lock: {successor:?}");
    ensure!(token < successor.token(), "token {} is not higher than the previous token {token}", successor.token());
    successor.releases().await;
}

/// Field case A8: its successor has been there, and is gone.
async fn a_holder_that_was_stopped_too_long_does_not_revive_a_free_lock(t: &Trial) {
    let mut holder = t.process().with_ttl(t.ttl());
    holder.acquires().await;
    holder.pause();
    t.lock().acquires_and_releases().await;
    wakes_up_without_its_lock(&mut holder).await;
    t.contender().acquires().await;
}

async fn wakes_up_without_its_lock(holder: &mut Process) {
    // It stands in the pipe by then, so that it comes first.
    let standing = holder.checks_lease();
    holder.resume();
    standing.reports_lost().await;
    holder.extend_reports_lost().await;
    holder.release_reports_not_held().await;
}

/// Field case A40: the dead cost one ttl in all, and not one each.
async fn killed_waiters_do_not_hold_up_the_living(t: &Trial) {
    let holder = t.lock().acquires().await;
    let mut waiters: Vec<_> = (0..5).map(|_| t.process().with_ttl(t.ttl())).collect();
    for waiter in &mut waiters {
        waiter.starts_acquiring().waits().await;
    }
    let mut living = t.contender().queueing();
    living.is_refused().await;
    let dead = waiters.iter_mut().map(Process::kill).max().expect("there are five");
    holder.releases().await;
    inherits(t, dead, &mut living).await;
}

/// Field case A40, with waiters that live.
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
