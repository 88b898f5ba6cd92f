//! Decides whether a watch has to keep waiting.
use std::fs::File;

use lock_core::{Claim, FencingToken, LockName, Mode, Result, Watching};

use crate::blocking_calls::{Locks, run_steps};
use crate::liveness::clock_id::ClockId;
use crate::protocol::lock_state::LockState;
use crate::protocol::record::Record;
use crate::protocol::{self, intent, live_entries};
use crate::storage::lock_directory::LockDirectory;

pub(crate) enum Readiness {
    /// The watch can return: another request may get a different result.
    Ready,
    /// The result stays the same until the lock's directory changes, or the blocking claim's processes exit.
    Pending {
        /// The life file of the blocking claim, if it was opened. A watch uses it to detect that the claim's processes
        /// have exited.
        life_file: Option<File>,
    },
}

/// Whether [`check`] opens the life file of the blocking claim. An open file costs a file descriptor, so some watches
/// skip it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LifeFile {
    #[cfg_attr(any(target_os = "macos", fencelock_portable), expect(dead_code, reason = "polling needs no file"))]
    Open,
    Skip,
}

/// Reads the lock, and returns whether the watch of `claim` has to keep waiting.
pub(crate) fn check(locks: &Locks, claim: &Claim, what: Watching, life_file: LifeFile) -> Result<Readiness> {
    locks.in_directory(&claim.name, Readiness::Ready, |directory| check_in(directory, claim, what, life_file))
}

fn check_in(directory: &LockDirectory<'_>, claim: &Claim, what: Watching, life_file: LifeFile) -> Result<Readiness> {
    let here = ClockId::here()?;
    let Some(snapshot) = run_steps(protocol::read_confirmed(directory, here))? else { return Ok(Readiness::Ready) };
    let state = snapshot.state(here);
    let is_reader = claim.mode == Mode::Shared;
    let holds_lock = match state {
        LockState::Held(record, _) => record.is_granted_to(claim.owner),
        _ if is_reader => run_steps(live_entries::find_reader(directory, &snapshot, claim.owner, here))?.is_some(),
        _ => false,
    };

    // A holder's watch returns when the grant is lost.
    if what != Watching::Turn {
        return Ok(if holds_lock { Readiness::Pending { life_file: None } } else { Readiness::Ready });
    }

    // A waiter's watch returns when no other claim blocks it.
    if holds_lock {
        return Ok(Readiness::Ready);
    }
    match state {
        LockState::Unknown(_) => Ok(Readiness::Pending { life_file: None }),
        LockState::Held(record, _) => blocked_by(directory, record, life_file),
        LockState::Shared(..) | LockState::Free(_) if is_reader => {
            match run_steps(intent::find(directory, snapshot.now, here))? {
                Some(writer) => blocked_by(directory, &writer.record, life_file),
                None => Ok(Readiness::Ready),
            }
        }
        // Readers block this writer, and it has no intent yet. Wake it, so that its next request creates one.
        LockState::Shared(..) if claim.may_queue && !intent::was_announced(claim) => Ok(Readiness::Ready),
        LockState::Shared(_, first_reader) => blocked_by(directory, &first_reader.record, life_file),
        LockState::Free(_) => Ok(Readiness::Ready),
    }
}

fn blocked_by(directory: &LockDirectory<'_>, blocker: &Record, life_file: LifeFile) -> Result<Readiness> {
    if life_file != LifeFile::Skip
        && let Some(grant) = &blocker.grant
        && let Some(life) = &grant.life
    {
        return Ok(Readiness::Pending { life_file: directory.open_life_file(life)? });
    }
    Ok(Readiness::Pending { life_file: None })
}

/// Returns whether the lock's group lease includes the reader with `token`. Unlike [`check`], this lists no entries.
pub(crate) fn is_in_group(locks: &Locks, name: &LockName, token: FencingToken) -> Result<bool> {
    let if_missing = false;
    locks.in_directory(name, if_missing, |directory| {
        run_steps(protocol::is_in_group(directory, token, ClockId::here()?))
    })
}
