//! `PeriodicJob`: its results, and its loop. Each test starts on a period's boundary.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{Clock, ErrorKind, Lock, LockClient, Op, PeriodicJob, Result, TestLocks};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::{SECOND, settle};

const HOUR: Duration = Duration::from_secs(3600);

/// A service, and the second of the test in which each run started.
struct Runs {
    locks: TestLocks,
    start: Instant,
    seconds: Arc<Mutex<Vec<u64>>>,
}

impl Runs {
    fn new() -> Self {
        Self { locks: TestLocks::new(), start: Instant::now(), seconds: Arc::default() }
    }

    fn lock(&self) -> Lock {
        self.locks.client().lock("job")
    }

    /// Starts a loop whose runs take `duration`, and of which the first `failures` fail.
    fn spawn(&self, job: &PeriodicJob, duration: Duration, mut failures: u32) -> JoinHandle<Result<()>> {
        let start = self.start;
        let seconds = Arc::clone(&self.seconds);
        tokio::spawn(job.run_until_stopped(async move |_| {
            seconds.lock().unwrap().push(start.elapsed().as_secs());
            sleep(duration).await;
            if failures == 0 {
                return Ok(());
            }
            failures -= 1;
            Err("failed")
        }))
    }

    /// Sleeps until this second of the test, and returns the start of each run so far.
    async fn until(&self, second: u64) -> Vec<u64> {
        tokio::time::sleep_until(self.start + Duration::from_secs(second)).await;
        self.seconds.lock().unwrap().clone()
    }
}

#[tokio::test(start_paused = true)]
async fn one_run_returns_the_error_of_the_job() {
    for (records_on_success, second) in [(false, Ok(None)), (true, Ok(Some(2)))] {
        let job = Runs::new().lock().every(HOUR);
        let job = if records_on_success { job.record_on_success() } else { job };
        let run = async |result: Result<u8, &'static str>| job.run_once(async |_| result).await.unwrap();
        assert_eq!(run(Err("failed")).await, Err("failed"));
        assert_eq!(run(Ok(2)).await, second);
        assert_eq!(run(Ok(3)).await, Ok(None));
    }
}

#[expect(dead_code, reason = "checked by the compiler")]
async fn the_compiler_warns_if_the_error_of_the_job_is_ignored(job: PeriodicJob) -> Result<()> {
    #[expect(unused_must_use)]
    job.run_once(async |_| Err::<(), ()>(())).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn several_loops_run_the_current_period_and_then_each_at_its_start() {
    let runs = Runs::new();
    runs.until(100).await;
    for _ in 0..3 {
        runs.spawn(&runs.lock().every(HOUR), SECOND, 0);
    }
    assert_eq!(runs.until(1000).await, [100]);
    let requests = || [Op::ReadWatermark, Op::TryAcquire].map(|op| runs.locks.calls(op));
    let before = requests();
    runs.until(3599).await;
    assert_eq!(requests(), before);
    assert_eq!(runs.until(11_000).await, [100, 3600, 7200, 10_800]);
}

#[tokio::test(start_paused = true)]
async fn a_loop_uses_the_end_of_a_period_and_never_starts_the_next_early() {
    let runs = Runs::new();
    runs.until(3590).await;
    runs.spawn(&runs.lock().every(HOUR), SECOND, 0);
    assert_eq!(runs.until(7300).await, [3590, 3600, 7200]);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_overruns_delays_the_next_and_is_not_made_up_for() {
    let runs = Runs::new();
    runs.spawn(&runs.lock().every(HOUR), HOUR * 5 / 2, 0);
    assert_eq!(runs.until(19_000).await, [0, 9000, 18_000]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_run_is_retried_with_backoff_only_if_a_success_is_recorded() {
    let runs = Runs::new();
    runs.spawn(&runs.lock().every(HOUR), Duration::ZERO, 2);
    assert_eq!(runs.until(7300).await, [0, 3600, 7200]);

    let runs = Runs::new();
    runs.spawn(&runs.lock().every(HOUR).record_on_success(), Duration::ZERO, 11);
    assert_eq!(runs.until(3700).await, [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 811, 1111, 3600]);
}

#[tokio::test(start_paused = true)]
async fn a_new_period_resets_the_backoff() {
    let runs = Runs::new();
    runs.spawn(&runs.lock().every(60 * SECOND).record_on_success(), Duration::ZERO, u32::MAX);
    assert_eq!(runs.until(65).await, [0, 1, 3, 7, 15, 31, 60, 61, 63]);
}

#[tokio::test(start_paused = true)]
async fn a_loop_survives_an_outage_and_runs_the_period_in_which_it_ends() {
    for op in [Op::ReadWatermark, Op::TryAcquire] {
        let runs = Runs::new();
        runs.spawn(&runs.lock().every(HOUR), SECOND, 0);
        runs.until(100).await;
        runs.locks.hang(op);
        runs.until(7500).await;
        runs.locks.heal();
        let seconds = runs.until(11_000).await;
        assert!(matches!(seconds[..], [0, 7500..7900, 10_800]), "{op:?}: {seconds:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_loop_waits_for_the_lock_regardless_of_the_wait() {
    let runs = Runs::new();
    let other = runs.locks.hold_elsewhere("job").await;
    runs.spawn(&runs.lock().wait(Duration::ZERO).every(HOUR), SECOND, 0);
    runs.until(3595).await;
    drop(other);
    assert_eq!(runs.until(3700).await, [3595, 3600]);
}

#[tokio::test(start_paused = true)]
async fn a_loop_outlasts_errors_that_an_operator_can_fix() {
    let runs = Runs::new();
    runs.locks.fail_next(Op::ReadWatermark, ErrorKind::Denied);
    runs.spawn(&runs.lock().every(HOUR), SECOND, 0);
    assert_eq!(runs.until(100).await, [1]);

    let ahead = Clock::ahead_by(24 * HOUR, Clock::tokio);
    let ahead = LockClient::builder(runs.locks.clone()).clock(ahead).on_runtime(Handle::current()).build();
    ahead.lock("job").run_once_per(HOUR, async |_| ()).await.unwrap().unwrap();
    assert_eq!(runs.until(3605).await, [1]);
    runs.lock().reset_period().await.unwrap();
    assert_eq!(runs.until(3700).await, [1, 3607]);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_loses_its_lock_and_its_record_is_not_repeated() {
    let runs = Runs::new();
    runs.spawn(&runs.lock().every(HOUR), 60 * SECOND, 0);
    runs.until(10).await;
    runs.lock().reset_period().await.unwrap();
    runs.locks.evict("job").await;
    assert_eq!(runs.until(3700).await, [0, 3600]);
}

#[tokio::test(start_paused = true)]
async fn a_loop_notices_a_suspend() {
    let runs = Runs::new();
    runs.spawn(&runs.lock().every(HOUR), Duration::ZERO, 0);
    runs.until(95).await;
    runs.locks.clock().jump(HOUR);
    assert_eq!(runs.until(200).await, [0, 100]);
}

#[tokio::test(start_paused = true)]
async fn stop_ends_a_wait_and_lets_a_run_finish() {
    for (is_held, stopped_at, ends_at) in [(true, 10, 10), (false, 10, 60), (false, 105, 105)] {
        let runs = Runs::new();
        let other = if is_held { Some(runs.locks.hold_elsewhere("job").await) } else { None };
        let job = runs.lock().every(HOUR).record_on_success();
        let task = runs.spawn(&job, 60 * SECOND, 0);
        runs.until(stopped_at).await;
        job.stop();
        task.await.unwrap().unwrap();
        assert_eq!(runs.start.elapsed().as_secs(), ends_at);
        assert_eq!(runs.lock().last_period().await.unwrap().is_some(), !is_held);
        drop(other);
        settle().await;
        assert_eq!(runs.lock().inspect().await.unwrap(), None);

        runs.lock().reset_period().await.unwrap();
        runs.spawn(&job, SECOND, 0).await.unwrap().unwrap();
        let expected_runs = if is_held { 0 } else { 1 };
        assert_eq!(runs.until(200).await.len(), expected_runs);
    }
}

#[tokio::test(start_paused = true)]
async fn a_loop_ends_with_invalid_settings_or_a_closed_client() {
    let runs = Runs::new();
    for (job, kind) in [
        (runs.lock().every(Duration::ZERO), ErrorKind::InvalidConfig),
        (runs.lock().shared().every(HOUR), ErrorKind::InvalidConfig),
        (runs.lock().job("").every(HOUR), ErrorKind::InvalidName),
    ] {
        assert_eq!(runs.spawn(&job, SECOND, 0).await.unwrap().unwrap_err().kind(), kind);
    }
    for duration in [SECOND, HOUR] {
        let runs = Runs::new();
        let client = runs.locks.client();
        let task = runs.spawn(&client.lock("job").every(HOUR), duration, 0);
        runs.until(105).await;
        client.close(SECOND).await;
        assert_eq!(task.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(runs.start.elapsed().as_secs(), 105);
    }
}

/// The requests before a run, in their order.
const STEPS: [Op; 4] = [Op::ReadWatermark, Op::TryAcquire, Op::RaiseWatermark, Op::Extend];

#[tokio::test(start_paused = true)]
async fn a_slow_response_does_not_start_the_loops_job_after_its_period() {
    for slow in STEPS {
        let runs = Runs::new();
        sleep(HOUR - SECOND * 2).await;
        runs.locks.delay_next(slow, SECOND * 3);
        let task = runs.spawn(&runs.lock().every(HOUR), Duration::ZERO, 0);
        assert_eq!(runs.until(7300).await, [3601, 7200], "{slow:?}");
        task.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_run_is_skipped_only_if_its_period_ends_before_it_starts() {
    // The last second of a period of 4 s counts for the next one, but a run that has begun earlier may start in it.
    for (delay, expected) in [(SECOND * 3 / 2, Some(())), (SECOND * 5 / 2, None)] {
        for (records_on_success, steps) in [(false, &STEPS[..]), (true, &STEPS[..3])] {
            for slow in steps {
                let runs = Runs::new();
                sleep(SECOND * 2).await;
                runs.locks.delay_next(*slow, delay);
                let job = runs.lock().every(SECOND * 4);
                let job = if records_on_success { job.record_on_success() } else { job };
                assert_eq!(job.run_once(async |_| Ok::<_, ()>(())).await.unwrap(), Ok(expected), "{slow:?}");
                settle().await;
                assert_eq!(runs.lock().inspect().await.unwrap(), None);
            }
        }
    }
}
