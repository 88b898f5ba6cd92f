//! The checks that a [`Verdict`](crate::Verdict) applies to an event log, in addition to those of lock-conformance.
pub(crate) mod availability;
pub(crate) mod fencing;
pub(crate) mod loss_notification;
