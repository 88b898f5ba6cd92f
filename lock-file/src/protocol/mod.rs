//! The lock protocol: the steps of each operation, and their order.
//!
//! A lock is a directory with one record per generation, and the highest record is the current one. No client blocks
//! on an operating system lock. Races are decided by three atomic steps: linking a record under a name that is not
//! taken, moving a deadline, and overwriting the digit that marks a record as held. The kernel stores the deadlines, so
//! a grant ends immediately when its processes exit. The rest follows from the order of the steps:
//!
//! - A contender reads the clock before the deadline, and a holder reads the clock after it has moved the deadline.
//!   The extension counts only if that reading is still before the old deadline. So a contender never finds a grant
//!   expired whose extension succeeds.
//! - A client publishes its deadline before it links its record. Otherwise a client that read the record in between
//!   would consider the holder dead.
//! - After a record is linked, the directory is listed again: a slow client may have linked a name that was already
//!   used and removed. A client whose record is not the highest withdraws it.
//! - Then the predecessor is checked again: it must be the same file that was read. A listing that takes several system
//!   calls is not a snapshot, and can miss the highest record while other clients add and remove records. But clients
//!   remove the lowest first, so in that case the predecessor has already been removed. A client cannot remove
//!   another user's record, so a shared directory relies on Linux listing a small directory atomically.
//! - The highest record is never removed, so its generation, which is the fencing token, is never issued twice.
//!
//! [`shared`] describes what readers add to this.
//!
//! The steps are `async` only so that a test can run this code on an in-memory directory, and interleave the steps of
//! several clients in every possible order. On disk, no step yields.

mod chain;
pub(crate) mod directory;
pub(crate) mod entry_name;
mod errors;
mod exclusive;
mod force_release;
pub(crate) mod generation;
mod group_lease;
pub(crate) mod intent;
#[cfg(test)]
mod interleavings;
pub(crate) mod live_entries;
pub(crate) mod lock_state;
pub(crate) mod record;
mod request;
mod shared;

use lock_core::{Attempt, Claim, Extension, Mode, Release, Result};

pub(crate) use self::chain::{is_in_group, read_confirmed};
use self::directory::Directory;
pub(crate) use self::force_release::force_release;
pub(crate) use self::request::Request;
use crate::liveness::clock_id::ClockId;

pub(crate) async fn acquire<D: Directory>(directory: &D, request: &Request<'_>) -> Result<Attempt> {
    if request.claim.mode == Mode::Shared {
        return shared::acquire(directory, request).await;
    }
    let mut attempt = exclusive::acquire(directory, request).await?;
    match &mut attempt {
        Attempt::Contended(contention) => {
            // A writer that readers have blocked once keeps its intent until it is granted the lock.
            let needs_intent = contention.place.is_some() || request.claim.place.is_some();
            if needs_intent {
                contention.place = Some(intent::place());
                intent::renew(directory, request).await;
            }
        }
        Attempt::Granted(_) => intent::withdraw(directory, request.claim).await,
    }
    Ok(attempt)
}

pub(crate) async fn extend<D: Directory>(directory: &D, request: &Request<'_>) -> Result<Extension> {
    match request.claim.mode {
        Mode::Shared => shared::extend(directory, request).await,
        _ => exclusive::extend(directory, request).await,
    }
}

pub(crate) async fn release<D: Directory>(directory: &D, claim: &Claim, clock_id: &ClockId) -> Result<Release> {
    if claim.mode == Mode::Shared {
        return shared::release(directory, claim, clock_id).await;
    }
    intent::withdraw(directory, claim).await;
    exclusive::release(directory, claim, clock_id).await
}
