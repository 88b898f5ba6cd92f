//! The lock protocol: the steps of each operation, and their order.
//!
//! A lock is a directory with one record per generation, and the highest record is the current one. No client blocks on
//! an operating system lock. The kernel stores the grants' deadlines, so a grant ends immediately when its processes
//! exit.
//!
//! Races are decided by three atomic steps: hard-linking a record under an unused name, moving a deadline, and
//! overwriting the digit that marks a record as held. Beyond that, correctness depends on the order of the steps:
//!
//! - A contender reads the clock first, and the holder's deadline second. A holder that extends moves its deadline
//!   first, and reads the clock second. The extension succeeds only if the time that the holder reads is before the old
//!   deadline. So if an extension succeeds, no contender has found the grant expired.
//! - A client publishes its deadline before it links its record. Otherwise a client that read the record in between
//!   would consider the holder dead.
//! - After a client has linked a record, it lists the directory again, because a slow client may link the name of a
//!   generation that was already used and removed. If its record is not the highest, the client withdraws it.
//! - The client then checks that the predecessor of its record is still the file that it read. This check covers a gap
//!   in the listing. A listing that takes several system calls is not a snapshot, and can miss the highest record while
//!   other clients add and remove records. But clients remove the lowest records first, so whenever the listing misses
//!   the highest record, the predecessor is already gone.
//! - In a shared directory, a client cannot remove another user's record, so the predecessor check is not enough. There
//!   the protocol relies on Linux to list a small directory atomically.
//! - The highest record is never removed. So no generation is issued twice as a fencing token.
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
            // A waiting writer publishes an intent, which blocks new readers. The response has a place if readers block
            // the writer now, and the claim has one if they did earlier. In both cases, the writer keeps its intent
            // until it is granted the lock.
            let needs_intent = contention.place.is_some() || intent::was_announced(request.claim);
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
