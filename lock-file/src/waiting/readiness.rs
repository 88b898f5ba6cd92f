//! Decides whether a watch has to keep waiting.
use std::fs::File;

use lock_core::{Claim, FencingToken, LockName, Mode, Result, Watching};

use crate::blocking_calls::{Locks, at_once};
use crate::liveness::clock_id::ClockId;
use crate::protocol::lock_state::LockState;
use crate::protocol::record::Record;
use crate::protocol::{self, intent, live_entries};

/// What a watch has to wait for.
pub(crate) enum Outlook {
    /// Asking again may give another answer.
    Ask,
    /// It won't, until something changes in the lock's directory or this pipe tells that the holder's processes are
    /// gone.
    Wait(Option<File>),
}

/// Returns what `claim` has to wait for. The pipe is one more open file, so not every claim `opens_pipe`.
pub(crate) fn outlook(locks: &Locks, claim: &Claim, what: Watching, opens_pipe: bool) -> Result<Outlook> {
    locks.in_directory(&claim.name, Outlook::Ask, |directory| {
        let here = ClockId::here()?;
        let Some(seen) = at_once(protocol::look(directory, here))? else { return Ok(Outlook::Ask) };
        let wait_for = |record: &Record| {
            let life = record.grant.as_ref().and_then(|grant| grant.life.as_ref()).filter(|_| opens_pipe);
            let pipe = life.map(|life| directory.life_file(life)).transpose()?.flatten();
            Ok(Outlook::Wait(pipe.map(|(file, _)| file)))
        };
        let is_reader = claim.mode == Mode::Shared;
        let state = seen.state(here);
        let is_own = match state {
            LockState::Held(record, _) => record.is_granted_to(claim.owner),
            _ => is_reader && at_once(live_entries::find(directory, &seen, claim.owner, here))?.is_some(),
        };
        if is_own == (what == Watching::Turn) {
            return Ok(Outlook::Ask);
        }
        match state {
            _ if is_own => Ok(Outlook::Wait(None)),
            LockState::Unknown(_) => Ok(Outlook::Wait(None)),
            LockState::Held(record, _) => wait_for(record),
            _ if is_reader => match at_once(intent::find(directory, seen.now, here))? {
                Some(writer) => wait_for(&writer.record),
                None => Ok(Outlook::Ask),
            },
            // The writer's next request creates its intent.
            LockState::Shared(..) if claim.may_queue && claim.place.is_none() => Ok(Outlook::Ask),
            LockState::Shared(_, first) => wait_for(&first.record),
            LockState::Free(_) => Ok(Outlook::Ask),
        }
    })
}

/// Returns whether the lock's cover includes the reader with `token`. Unlike [`outlook`], this lists no other readers.
pub(crate) fn is_covered(locks: &Locks, name: &LockName, token: FencingToken) -> Result<bool> {
    locks.in_directory(name, false, |directory| at_once(protocol::is_covered(directory, token, ClockId::here()?)))
}
