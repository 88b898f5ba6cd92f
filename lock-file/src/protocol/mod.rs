//! The steps of every call. Their order is the protocol.
//!
//! A lock is a directory of records, one per generation, of which the highest counts. Nobody waits inside an operating
//! system's lock; two that act at once meet in one of three atomic steps: a name is linked once, a deadline moves, and
//! one digit says that a record is free. The deadlines are the kernel's to keep, and a grant ends at once when its
//! processes do. Everything else is an order in which to look:
//!
//! - The clock is read before the deadline. If the deadline had passed by that earlier look at the clock, no extension
//!   can have come before the look; and an extension counts only if its clock, read after it took effect, is still
//!   before the old deadline. So never both.
//! - The kernel knows of a grant before its record has a name. Otherwise a client that read the record in between would
//!   consider the holder dead.
//! - After a record is linked, the directory is listed again: a slow client may have linked a name that was already
//!   used and removed. A client whose record is not the highest withdraws it.
//! - Then the predecessor is checked again: it must be the same file that was read. A listing that takes several system
//!   calls is not a snapshot, and can miss the highest record while other clients add and remove records. But clients
//!   remove the lowest first, so in that case the predecessor has already been removed. That does not hold for
//!   another user's record, so a shared directory relies on Linux listing a small directory atomically.
//! - The highest record is never removed, so its generation, the token, is never given out twice.
//!
//! [`shared`] describes what readers add to this.
//!
//! The steps are `async` for one reason: a test runs this very code over a directory in memory and stops it between any
//! two of them, in every possible order. On disk no step waits.

mod chain;
pub(crate) mod directory;
pub(crate) mod entry_name;
mod exclusive;
pub(crate) mod generation;
mod group_lease;
pub(crate) mod intent;
#[cfg(test)]
mod interleavings;
pub(crate) mod live_entries;
pub(crate) mod lock_state;
pub(crate) mod record;
mod shared;

use lock_core::{Attempt, Claim, Extension, Mode, Release, Result};

pub(crate) use self::chain::{Ask, is_covered, look};
use self::directory::Directory;
pub(crate) use self::exclusive::force_release;
use crate::liveness::clock_id::ClockId;

pub(crate) async fn acquire<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Attempt> {
    if ask.claim.mode == Mode::Shared {
        return shared::acquire(directory, ask).await;
    }
    let mut attempt = exclusive::acquire(directory, ask).await?;
    match &mut attempt {
        Attempt::Contended(contention) if contention.place.is_some() || ask.claim.place.is_some() => {
            contention.place = Some(intent::place());
            intent::renew(directory, ask).await;
        }
        Attempt::Contended(_) => {}
        Attempt::Granted(_) => intent::withdraw(directory, ask.claim).await,
    }
    Ok(attempt)
}

pub(crate) async fn extend<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Extension> {
    match ask.claim.mode {
        Mode::Shared => shared::extend(directory, ask).await,
        _ => exclusive::extend(directory, ask).await,
    }
}

pub(crate) async fn release<D: Directory>(directory: &D, claim: &Claim, clock_id: &ClockId) -> Result<Release> {
    if claim.mode == Mode::Shared {
        return shared::release(directory, claim, clock_id).await;
    }
    intent::withdraw(directory, claim).await;
    exclusive::release(directory, claim, clock_id).await
}
