//! The metrics of a client. `no_metrics.rs` has the same interface, for builds without the feature.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge, Histogram, Label, Level, Metadata, NoopRecorder, Recorder, with_recorder};

use super::metric_names::{
    ACQUISITIONS, BACKEND_DURATION, BACKEND_ERRORS, EXTENSIONS, HELD, HOLD_DURATION, JOB_FAILURES, LEADING, LOSSES,
    OLDEST_AGE, PERMITS_HELD, RELEASES, SET_ACQUISITIONS, SHED, SKIPS, WAIT_DURATION, WAITERS, describe,
};
use super::oldest_hold::{AgeGauge, Entry, refresh_ages};
use super::{Acquisition, JobFailure, Operation, Role, Skip};
use crate::{BootTime, Clock, LockName, LossReason, Release, Result};

static METADATA: Metadata<'_> = Metadata::new("lock_core", Level::INFO, Some(module_path!()));

/// Provides the [`Metrics`] for each lock of a client.
pub(crate) struct ClientMetrics {
    id: u64,
    clock: Clock,
    /// The series that all locks share, or `None` if each lock name has its own series.
    common: Option<Metrics>,
}

/// The series that a lock records to.
#[derive(Clone)]
pub(crate) struct Metrics {
    series: Arc<Series>,
    /// A second gauge that counts the holds of a lock with a [`Role`]. It does nothing for other locks.
    held_in_role: Gauge,
}

/// The series of a set of locks.
#[derive(Clone)]
pub(crate) struct SetMetrics(Arc<Acquisitions>);

/// A counter for each [`Acquisition`].
type Acquisitions = [Counter; Acquisition::ALL.len()];

/// Every series is registered up front, so that it starts at zero. Otherwise a counter's first event would be lost,
/// since Prometheus's `increase()` misses the first sample.
struct Series {
    clock: Clock,
    acquisitions: Acquisitions,
    extensions: Extensions,
    releases: Releases,
    losses: Losses,
    skips: [Counter; Skip::ALL.len()],
    job_failures: [Counter; 2],
    shed: Shed,
    backend_errors: [Counter; 3],
    backend_duration: [Histogram; 3],
    wait_duration: Histogram,
    hold_duration: Histogram,
    held: Gauge,
    waiters: Gauge,
    oldest_age: AgeGauge,
}

/// Defines a struct with one counter for each value of a label. The fields' names are the values.
macro_rules! counters {
    ($name:ident { $($value:ident),+ }) => {
        struct $name {
            $($value: Counter),+
        }

        impl $name {
            fn new(register: impl Fn(&'static str) -> Counter) -> Self {
                Self { $($value: register(stringify!($value))),+ }
            }
        }
    };
}

counters!(Extensions { extended, lost, failed });
counters!(Releases { released, not_held, failed });
counters!(Shed { acquire, release });
counters!(Losses { expired, gone, max_hold, closed, abandoned });

/// An acquisition in progress. Dropping it records its outcome and its duration.
pub(crate) struct Wait<'a> {
    series: &'a Series,
    started: BootTime,
    call: Call<'a>,
}

/// A call that acquires locks. Dropping it counts its outcome.
pub(crate) struct Call<'a> {
    counters: &'a Acquisitions,
    outcome: Acquisition,
}

/// Counts a lock as held by the application, for as long as this value exists.
pub(crate) struct Hold {
    metrics: Metrics,
    started: BootTime,
    _entry: Entry,
}

/// A request to the backend. Dropping it records its duration, and also counts an error unless the request has
/// succeeded.
pub(crate) struct Request<'a> {
    series: &'a Series,
    operation: Operation,
    started: BootTime,
    has_succeeded: bool,
}

impl ClientMetrics {
    pub(crate) fn new(clock: &Clock, has_name_labels: bool) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let mut client = Self { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), clock: clock.clone(), common: None };
        with_recorder(|recorder| {
            describe(recorder);
            if !has_name_labels {
                client.common = Some(client.register(recorder, None));
            }
        });
        client
    }

    /// Returns the metrics of a lock. `name` is `None` if the lock's name is invalid.
    pub(crate) fn for_lock(&self, name: Option<&LockName>) -> Metrics {
        match &self.common {
            Some(common) => common.clone(),
            None => self.with_name(name, |recorder, name| self.register(recorder, name)),
        }
    }

    /// Returns metrics that record nothing.
    pub(crate) fn unrecorded(&self) -> Metrics {
        self.register(&NoopRecorder, None)
    }

    /// Registers the gauge of `role`, and returns a copy of `metrics` that also counts holds in that gauge.
    pub(crate) fn in_role(&self, metrics: &Metrics, role: Role, name: Option<&LockName>) -> Metrics {
        let metric = match role {
            Role::Permit => PERMITS_HELD,
            Role::Leader => LEADING,
        };
        let held_in_role =
            self.with_name(name, |recorder, name| recorder.register_gauge(&series_key(metric, name, None), &METADATA));
        Metrics { held_in_role, ..metrics.clone() }
    }

    /// Registers the series of a set of locks. `name` is the set's first lock name in sort order.
    pub(crate) fn for_set(&self, name: Option<&LockName>) -> SetMetrics {
        self.with_name(name, |recorder, name| {
            let key = |outcome: Acquisition| series_key(SET_ACQUISITIONS, name, Some(("outcome", outcome.as_str())));
            SetMetrics(Arc::new(Acquisition::ALL.map(|outcome| recorder.register_counter(&key(outcome), &METADATA))))
        })
    }

    /// Calls `register` with the current recorder. It passes `name` only if the client uses lock names as labels.
    fn with_name<T>(&self, name: Option<&LockName>, register: impl FnOnce(&dyn Recorder, Option<&LockName>) -> T) -> T {
        if self.common.is_some() {
            with_recorder(|recorder| register(recorder, None))
        } else if name.is_some() {
            with_recorder(|recorder| register(recorder, name))
        } else {
            // An invalid name has no series.
            register(&NoopRecorder, None)
        }
    }

    /// Updates the age of the oldest held lock. This has to be called periodically, since the `metrics` crate has no
    /// gauges that are computed on a scrape.
    pub(crate) fn refresh(&self) {
        refresh_ages(self.id);
    }

    fn register(&self, recorder: &dyn Recorder, name: Option<&LockName>) -> Metrics {
        let key = |metric, label| series_key(metric, name, label);
        let counter = |metric, label, value| recorder.register_counter(&key(metric, Some((label, value))), &METADATA);
        let histogram = |metric, label| recorder.register_histogram(&key(metric, label), &METADATA);
        let gauge = |metric| recorder.register_gauge(&key(metric, None), &METADATA);
        let series = Arc::new(Series {
            clock: self.clock.clone(),
            acquisitions: Acquisition::ALL.map(|outcome| counter(ACQUISITIONS, "outcome", outcome.as_str())),
            extensions: Extensions::new(|outcome| counter(EXTENSIONS, "outcome", outcome)),
            releases: Releases::new(|outcome| counter(RELEASES, "outcome", outcome)),
            losses: Losses::new(|reason| counter(LOSSES, "reason", reason)),
            skips: Skip::ALL.map(|skip| counter(SKIPS, "reason", skip.as_str())),
            job_failures: JobFailure::ALL.map(|failure| counter(JOB_FAILURES, "cause", failure.as_str())),
            shed: Shed::new(|operation| counter(SHED, "operation", operation)),
            backend_errors: Operation::NAMES.map(|operation| counter(BACKEND_ERRORS, "operation", operation)),
            backend_duration: Operation::NAMES
                .map(|operation| histogram(BACKEND_DURATION, Some(("operation", operation)))),
            wait_duration: histogram(WAIT_DURATION, None),
            hold_duration: histogram(HOLD_DURATION, None),
            held: gauge(HELD),
            waiters: gauge(WAITERS),
            oldest_age: AgeGauge::new(gauge(OLDEST_AGE), recorder, name, self.id, &self.clock),
        });
        Metrics { series, held_in_role: Gauge::noop() }
    }
}

/// Returns the key of a series. `name` becomes the label `lock`, and `label` is the key and value of another label.
fn series_key(
    metric: &'static str,
    name: Option<&LockName>,
    label: Option<(&'static str, &'static str)>,
) -> metrics::Key {
    let lock_label = name.map(|name| Label::new("lock", Arc::<str>::from(name.as_str())));
    let labels = lock_label.into_iter().chain(label.map(|(key, value)| Label::new(key, value)));
    metrics::Key::from_parts(metric, Vec::from_iter(labels))
}

impl Metrics {
    pub(crate) fn begin_wait(&self) -> Wait<'_> {
        let series = &*self.series;
        series.waiters.increment(1.0);
        Wait { series, started: series.clock.now(), call: Call::begin(&series.acquisitions) }
    }

    pub(crate) fn begin_hold(&self) -> Hold {
        let started = self.series.clock.now();
        self.series.held.increment(1.0);
        self.held_in_role.increment(1.0);
        Hold { metrics: self.clone(), started, _entry: self.series.oldest_age.insert(started) }
    }

    pub(crate) fn begin_request(&self, operation: Operation) -> Request<'_> {
        Request { series: &self.series, operation, started: self.series.clock.now(), has_succeeded: false }
    }

    /// Counts an attempt to extend a lease. If the lease is lost after the attempt, `loss` is the reason.
    pub(crate) fn count_extension(&self, has_succeeded: bool, loss: Option<LossReason>) {
        let Extensions { extended, lost, failed } = &self.series.extensions;
        let counter = match loss {
            _ if has_succeeded => extended,
            Some(LossReason::Gone) => lost,
            _ => failed,
        };
        counter.increment(1);
    }

    pub(crate) fn count_release(&self, outcome: &Result<Release>) {
        let Releases { released, not_held, failed } = &self.series.releases;
        let counter = match outcome {
            Ok(Release::Released) => released,
            Ok(Release::NotHeld) => not_held,
            Err(_) => failed,
        };
        counter.increment(1);
    }

    pub(crate) fn count_shed(&self, operation: Operation) {
        let Shed { acquire, release } = &self.series.shed;
        let counter = if let Operation::Release = operation { release } else { acquire };
        counter.increment(1);
    }

    pub(crate) fn count_skip(&self, skip: Skip) {
        self.series.skips[skip as usize].increment(1);
    }

    pub(crate) fn count_job_failure(&self, failure: JobFailure) {
        self.series.job_failures[failure as usize].increment(1);
    }

    pub(crate) fn count_loss(&self, reason: LossReason) {
        let Losses { expired, gone, max_hold, closed, abandoned } = &self.series.losses;
        let counter = match reason {
            LossReason::Expired => expired,
            LossReason::Gone => gone,
            LossReason::MaxHold => max_hold,
            LossReason::Closed => closed,
            LossReason::Abandoned => abandoned,
        };
        counter.increment(1);
    }
}

impl SetMetrics {
    pub(crate) fn begin_call(&self) -> Call<'_> {
        Call::begin(&self.0)
    }
}

impl Wait<'_> {
    pub(crate) fn finish<T>(mut self, outcome: &Result<Option<T>>) {
        self.call.outcome = Acquisition::of(outcome);
    }
}

impl<'a> Call<'a> {
    fn begin(counters: &'a Acquisitions) -> Self {
        Self { counters, outcome: Acquisition::Cancelled }
    }

    pub(crate) fn finish<T>(mut self, outcome: &Result<Option<T>>) {
        self.outcome = Acquisition::of(outcome);
    }
}

impl Request<'_> {
    pub(crate) fn finish<T>(mut self, response: &Result<T>) {
        self.has_succeeded = response.is_ok();
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.counters[self.outcome as usize].increment(1);
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.series.waiters.decrement(1.0);
        self.series.wait_duration.record(self.series.clock.now().since(self.started));
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let series = &self.metrics.series;
        series.held.decrement(1.0);
        self.metrics.held_in_role.decrement(1.0);
        series.hold_duration.record(series.clock.now().since(self.started));
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        let operation = self.operation as usize;
        self.series.backend_duration[operation].record(self.series.clock.now().since(self.started));
        if !self.has_succeeded {
            self.series.backend_errors[operation].increment(1);
        }
    }
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Metrics")
    }
}

impl std::fmt::Debug for SetMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SetMetrics")
    }
}
