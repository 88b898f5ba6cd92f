//! Semaphores, sets of locks, leader election and periodic jobs.
//!
//! They consist of exclusive locks, so they work on every backend, except that a periodic job also needs a watermark.
//! They use the client, and nothing in the client or the keeper uses them.
//!
//! Waits run on the client's runtime, since the caller may have no timer. The locks that a wait collects are
//! [reserved](crate::Lock::reserve), and count as held only when the caller receives them.

mod election;
mod job_record;
mod lease_set;
mod lock_set;
mod multi_lock;
mod observer;
mod once_per;
mod options;
mod period;
mod periodic_job;
mod periodic_run;
mod schedule;
mod semaphore;
mod set_acquisition;

pub use self::election::Election;
pub use self::lease_set::LeaseSet;
pub use self::lock_set::LockSet;
pub use self::multi_lock::MultiLock;
pub use self::observer::{Leader, Observer};
pub use self::periodic_job::PeriodicJob;
pub use self::periodic_run::PeriodicRun;
pub use self::semaphore::{Permit, Semaphore};
