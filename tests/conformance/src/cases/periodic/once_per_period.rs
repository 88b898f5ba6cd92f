//! Jobs that run once per period, on clients with different clocks.
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use lock_core::{Clock, ErrorKind, Lock};
use tokio::sync::oneshot;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::client_checks::{LockChecks, ResultChecks};
use crate::trial::watermarks::PERIOD;

cases! { "once_per_period":
    hosts_with_different_clocks_run_each_period_once since 5 needs Watermarks,
    a_run_that_never_finishes_counts since 5 needs Watermarks,
    a_failed_run_is_retried_if_only_a_success_counts since 5 needs Watermarks,
    a_period_in_the_future_is_an_error_until_it_is_reset since 5 needs Watermarks,
}

const SECOND: Duration = Duration::from_secs(1);

/// A client whose clock the case sets.
struct Host {
    clock: Clock,
    lock: Lock,
}

impl Host {
    fn at(t: &Trial, time: Duration) -> Self {
        let clock = t.new_clock();
        let client = t.builder(t.open_unmanaged()).clock(clock.clone()).build();
        t.close_client_at_end(&client);
        t.uses_watermark(t.name());
        let host = Self { clock, lock: t.lock_of(&client) };
        host.advance_to(time);
        host
    }

    fn advance_to(&self, time: Duration) {
        self.clock.jump(time.saturating_sub(self.clock.unix_time()));
    }

    /// Tries to run the job, and returns whether it ran instead of being skipped.
    async fn runs(&self) -> bool {
        self.lock.run_once_per(PERIOD, async |_| ()).await.succeeds().is_some()
    }
}

async fn hosts_with_different_clocks_run_each_period_once(t: &Trial) {
    let first = t.future_period();
    let hosts = [(); 3].map(|()| Host::at(t, first - 10 * SECOND));
    let [behind, exact, ahead] = &hosts;
    for number in 0..4 {
        // One scheduler starts all hosts at the boundary between two periods. Their clocks differ, so the hosts
        // disagree about whether the new period has begun.
        let start = first + PERIOD * number;
        behind.advance_to(start - 10 * SECOND);
        exact.advance_to(start);
        ahead.advance_to(start + 10 * SECOND);
        let is_concurrent = number % 2 == 0;
        let runs = if is_concurrent {
            tokio::join!(ahead.runs(), exact.runs(), behind.runs()).into()
        } else {
            [behind.runs().await, exact.runs().await, ahead.runs().await]
        };
        let count = runs.iter().filter(|has_run| **has_run).count();
        ensure!(count == 1, "period {number} ran {count} times");
        if !is_concurrent {
            let [has_behind_run, ..] = runs;
            ensure!(has_behind_run, "a host whose clock is 10 s behind skipped period {number}");
        }
        // Wait until the lock is free before moving the clocks again. A host may still be retrying its release, and
        // would give up once its clock has jumped past the TTL.
        t.lock().acquires_and_releases().await;
    }
}

async fn a_run_that_never_finishes_counts(t: &Trial) {
    let start = t.future_period();
    let [first, second] = [(); 2].map(|()| Host::at(t, start));
    let (started, has_started) = oneshot::channel();
    let run = first.lock.run_once_per(PERIOD, async move |_| {
        let _ = started.send(());
        pending::<()>().await;
    });
    tokio::select! {
        biased;
        ended = run => ensure!(ended.succeeds().is_some(), "the first run of a job was skipped"),
        _ = has_started => {}
    }
    ensure!(!second.runs().await, "a period ran again after its first run was cancelled");
    second.advance_to(start + PERIOD);
    ensure!(second.runs().await, "the period after a cancelled run was skipped");
}

async fn a_failed_run_is_retried_if_only_a_success_counts(t: &Trial) {
    let start = t.future_period();
    let hosts = [(); 3].map(|()| Host::at(t, start));
    let attempts = AtomicUsize::new(0);
    let job = async |_| match attempts.fetch_add(1, Ordering::Relaxed) {
        0 => Err(()),
        _ => Ok(()),
    };
    let [one, two, three] = hosts.each_ref().map(|host| host.lock.succeed_once_per(PERIOD, job));
    let mut results = <[_; 3]>::from(tokio::join!(one, two, three)).map(ResultChecks::succeeds);
    results.sort_unstable();
    let is_expected = results == [None, Some(Ok(())), Some(Err(()))];
    ensure!(is_expected, "expected a skip, a success and a failure, got {results:?}");
}

async fn a_period_in_the_future_is_an_error_until_it_is_reset(t: &Trial) {
    let start = t.future_period();
    let wrong = Host::at(t, start + PERIOD);
    let right = Host::at(t, start);
    ensure!(wrong.runs().await, "the first run of a job was skipped");
    let last = right.lock.last_period().await.succeeds();
    ensure!(last == Some(SystemTime::UNIX_EPOCH + start + PERIOD), "the last period is reported as {last:?}");
    right.lock.run_once_per(PERIOD, async |_| ()).await.fails_with(ErrorKind::InvalidConfig);
    right.lock.reset_period().await.succeeds();
    ensure!(right.runs().await, "a job was skipped after a reset");
}
