//! Jobs that run once per period, on one of several hosts.
//!
//! | file | contains |
//! | --- | --- |
//! | [`job`] | [`PeriodicJob`], which `Lock::every` returns |
//! | [`run_or_skip`] | the protocol that decides whether this client runs the job in a period, or skips it |
//! | [`period`] | which period a time belongs to |
//! | [`record`] | the watermark that stores the last period |
//! | [`schedule`] | when the loop of a job makes its next attempt |
//! | [`lock_methods`] | the methods of `Lock` that read and reset the record, and the shorthands for a single run |

mod job;
mod lock_methods;
mod period;
mod record;
mod run_or_skip;
mod schedule;

pub use self::job::PeriodicJob;
pub use self::run_or_skip::PeriodicRun;
