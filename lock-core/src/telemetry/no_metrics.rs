//! The interface of `metrics.rs` for builds without the feature. It compiles to nothing.
use super::{JobFailure, Operation, Role, Skip};
use crate::{Clock, LockName, LossReason, Release, Result};

pub(crate) struct ClientMetrics;

#[derive(Clone, Debug)]
pub(crate) struct Metrics;

#[derive(Clone, Debug)]
pub(crate) struct SetMetrics;

pub(crate) struct Hold;

/// An acquisition or a request.
pub(crate) struct Pending;

impl ClientMetrics {
    pub(crate) fn new(_: &Clock, _: bool) -> Self {
        Self
    }

    pub(crate) fn for_lock(&self, _: Option<&LockName>) -> Metrics {
        Metrics
    }

    pub(crate) fn unrecorded(&self) -> Metrics {
        Metrics
    }

    pub(crate) fn in_role(&self, _: &Metrics, _: Role, _: Option<&LockName>) -> Metrics {
        Metrics
    }

    pub(crate) fn for_set(&self, _: Option<&LockName>) -> SetMetrics {
        SetMetrics
    }

    pub(crate) fn refresh(&self) {}
}

impl SetMetrics {
    pub(crate) fn begin_call(&self) -> Pending {
        Pending
    }
}

impl Metrics {
    pub(crate) fn begin_wait(&self) -> Pending {
        Pending
    }

    pub(crate) fn begin_hold(&self) -> Hold {
        Hold
    }

    pub(crate) fn begin_request(&self, _: Operation) -> Pending {
        Pending
    }

    pub(crate) fn count_extension(&self, _: bool, _: Option<LossReason>) {}

    pub(crate) fn count_release(&self, _: &Result<Release>) {}

    pub(crate) fn count_shed(&self, _: Operation) {}

    pub(crate) fn count_skip(&self, _: Skip) {}

    pub(crate) fn count_job_failure(&self, _: JobFailure) {}

    pub(crate) fn count_loss(&self, _: LossReason) {}
}

impl Pending {
    pub(crate) fn finish<T>(self, _: &Result<T>) {}
}
