//! Periodic jobs as an application would write them: a single run, or a loop.
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use lock_core::{Clock, Lease, Lock, PeriodicJob, Result};
use tokio::time::{sleep, timeout};

use crate::operation::Operation;
use crate::period_checks;
use crate::random::up_to;
use crate::scenario::Kind;

pub(crate) struct Job<'a> {
    op: &'a Operation,
    lock: Lock,
    clock: &'a Clock,
    period_length: Duration,
}

impl<'a> Job<'a> {
    pub(crate) fn new(op: &'a Operation, lock: Lock, clock: &'a Clock) -> Self {
        let period_length = op.world.scenario.period_length();
        Self { op, lock: lock.job(op.plan.job()), clock, period_length }
    }

    pub(crate) async fn run_once(&self, succeeds: bool) -> Result<()> {
        let Self { op, lock, period_length, .. } = self;
        // As in lock-core, a run that starts at most this long before a period counts for that period.
        let tolerance = (*period_length / 4).min(Duration::from_secs(15));
        let period = self.period_in(tolerance);
        let ends_at = op.world.now() + self.time_left(period);
        let work = |lease| self.work(period, lease, succeeds);
        let result = if op.uses_alternate_api() {
            self.every().run_once(work).await?.transpose()
        } else if op.plan.kind == Kind::RunOncePer {
            lock.run_once_per(*period_length, work).await?
        } else {
            lock.succeed_once_per(*period_length, work).await?
        };

        let has_run = !op.world.ledger().operations[op.number].periods.is_empty();
        let is_correct = match result {
            Some(Ok(())) => has_run && succeeds,
            Some(Err(_)) => has_run && !succeeds,
            None => !has_run,
        };
        op.check(is_correct, "has a wrong result for its job");
        if !has_run {
            period_checks::check_skip(op, period, ends_at - tolerance, ends_at);
        } else if succeeds && op.plan.kind == Kind::SucceedOncePer && !op.was_force_released() {
            period_checks::check_once(op, period);
        }
        Ok(())
    }

    pub(crate) async fn run_loop(&self, mut rng: Rng) -> Result<()> {
        let job = self.every();
        let duration = up_to(&mut rng, self.period_length * 3);
        let work = async |lease| self.work(self.period_in(Duration::ZERO), lease, rng.bool()).await;
        let mut running = Box::pin(job.run_until_stopped(work));
        tokio::select! {
            biased;
            result = &mut running => {
                self.op.check(result.is_err(), "has ended its loop without a stop");
                return result;
            }
            _ = timeout(duration, self.check_each_period()) => job.stop(),
        }
        running.await
    }

    async fn check_each_period(&self) {
        loop {
            let period = self.period_in(Duration::ZERO);
            let start = self.op.world.now();
            sleep(self.time_left(period)).await;
            period_checks::check_loop(self.op, period, start..self.op.world.now());
        }
    }

    async fn work(&self, period: u64, lease: Arc<Lease>, succeeds: bool) -> Result<(), &'static str> {
        self.op.check(!self.time_left(period).is_zero(), "starts its job after the end of its period");
        period_checks::check_start(self.op, period, &lease);
        if self.op.plan.kind == Kind::RunOncePer {
            period_checks::check_once(self.op, period);
        }
        self.op.work(vec![lease]).await;
        if succeeds { Ok(()) } else { Err("the job has failed") }
    }

    fn every(&self) -> PeriodicJob {
        let job = self.lock.clone().every(self.period_length);
        if self.op.plan.kind == Kind::SucceedOncePer { job.record_on_success() } else { job }
    }

    /// Returns the period that this host's clock will be in after `delay`. A period is identified by its start, in
    /// seconds of Unix time.
    fn period_in(&self, delay: Duration) -> u64 {
        let seconds = (self.clock.unix_time() + delay).as_secs();
        seconds - seconds % self.period_length.as_secs()
    }

    fn time_left(&self, period: u64) -> Duration {
        (Duration::from_secs(period) + self.period_length).saturating_sub(self.clock.unix_time())
    }
}
