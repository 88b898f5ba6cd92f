//! Semaphores, sets of locks, leader election and periodic jobs.
//!
//! They consist of exclusive locks, so they work on every backend, except that a periodic job also needs a watermark.
//! They depend on the client, but neither the client nor the keeper depends on them.
//!
//! Waits run on the client's runtime, since the caller may have no timer.
//!
//! A wait [reserves](crate::Lock::reserve) the locks that it collects. The service has then granted them, but
//! `min_hold` and the hold metrics start only when the caller receives them.

mod election;
mod macros;
mod observer;
mod periodic;
mod semaphore;
mod sets;

pub use self::election::Election;
pub use self::observer::{Leader, Observer};
pub use self::periodic::{PeriodicJob, PeriodicRun};
pub use self::semaphore::{Permit, Semaphore};
pub use self::sets::{LeaseSet, LockSet, MultiLock};
