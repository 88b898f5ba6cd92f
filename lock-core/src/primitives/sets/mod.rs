//! Several locks that are acquired and held together: [`MultiLock`] is the request, and [`LockSet`] its guard.

mod acquisition;
mod lease_set;
mod lock_set;
mod multi_lock;

pub use self::lease_set::LeaseSet;
pub use self::lock_set::LockSet;
pub use self::multi_lock::MultiLock;
