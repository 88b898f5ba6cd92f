//! The decisions of the protocol. They depend only on their arguments: there is no I/O, clock or randomness here.
//!
//! Waiters have no order, except that one writer at a time keeps new readers out.
use lock_core::{
    Attempt, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Mode, Place, Release, Result,
    Watching,
};

use crate::properties::{Properties, TokenSource};
use crate::record::{Entry, RETENTION, Record, WaitingWriter};
use crate::time::ServerTime;

/// Changes to one state of a lock's record. Their results hold only once [`finish`](Self::finish)'s record is written.
pub(crate) struct Transaction {
    properties: Properties,
    now: ServerTime,
    revision: Option<u64>,
    /// Without its expired entries.
    record: Record,
    has_expired_entries: bool,
    needs_write: bool,
}

impl Transaction {
    pub(crate) fn new(properties: Properties, now: ServerTime, revision: Option<u64>, stored: &Record) -> Self {
        let record = stored.clone().at(now);
        let needs_write = record.is_overwritten && record.foreign.is_none() && record.is_held();
        Self { properties, now, revision, has_expired_entries: record != *stored, record, needs_write }
    }

    /// Returns the record to write, if any.
    pub(crate) fn finish(self) -> Option<Record> {
        self.needs_write.then_some(self.record)
    }

    pub(crate) fn acquire(&mut self, claim: &Claim) -> Result<Attempt> {
        if let Some(grant) = self.renew(claim) {
            return Ok(Attempt::Granted(grant));
        }
        if !is_available(&self.record, claim.mode) {
            return Ok(Attempt::Contended(self.refuse(claim)));
        }
        if self.record.holders.len() >= self.properties.max_holders {
            let message = format!("too many shared holders: the limit is {}", self.properties.max_holders);
            return Err(Error::new(ErrorKind::Denied, message));
        }
        let token = self.next_token(claim.above)?;
        self.record.highest = token.as_u64();
        self.record.waiter = None;
        self.record.holders.push(Entry {
            owner: claim.owner.to_string(),
            shared: claim.mode == Mode::Shared,
            token,
            deadline: self.deadline(claim),
            about: claim.about.to_string(),
        });
        self.needs_write = true;
        Ok(Attempt::Granted(Grant::new(token, claim.ttl)))
    }

    pub(crate) fn extend(&mut self, claim: &Claim) -> Extension {
        let grant = self.renew(claim);
        // A delayed extension must not restore a grant that was reported as lost.
        self.needs_write |= grant.is_none() && self.has_expired_entries;
        grant.map_or(Extension::Lost, |grant| Extension::extended(grant.ttl))
    }

    pub(crate) fn release(&mut self, claim: &Claim) -> Release {
        let owner = claim.owner.to_string();
        let was_waiting = self.record.waiter.take_if(|waiter| waiter.owner == owner).is_some();
        // A new version makes the claim's delayed writes fail.
        self.needs_write |= was_waiting || claim.unsure;
        self.end_grants(|entry| entry.owner == owner)
    }

    pub(crate) fn force_release(&mut self, only: Option<FencingToken>) -> Release {
        if self.record.foreign.take_if(|_| only.is_none()).is_some() {
            self.record.holders.clear();
            self.needs_write = true;
            return Release::Released;
        }
        self.end_grants(|entry| only.is_none_or(|token| token == entry.token))
    }

    fn end_grants(&mut self, should_end: impl Fn(&Entry) -> bool) -> Release {
        let was_held = self.record.holders.iter().any(&should_end);
        self.record.holders.retain(|entry| !should_end(entry));
        // An entry that has expired by this server's clock may still be live by another's.
        self.needs_write |= was_held || self.has_expired_entries;
        if was_held { Release::Released } else { Release::NotHeld }
    }

    fn renew(&mut self, claim: &Claim) -> Option<Grant> {
        let owner = claim.owner.to_string();
        if self.record.foreign.is_some() && self.record.is_held_by(&owner) {
            self.end_grants(|entry| entry.owner == owner);
        }
        let deadline = self.deadline(claim);
        let entry = self.record.holders.iter_mut().find(|entry| entry.owner == owner)?;
        self.needs_write |= deadline > entry.deadline;
        entry.deadline = entry.deadline.max(deadline);
        Some(Grant::new(entry.token, claim.ttl + entry.deadline.since(deadline)))
    }

    fn refuse(&mut self, claim: &Claim) -> Contention {
        let owner = claim.owner.to_string();
        let deadline = self.deadline(claim);
        let record = &mut self.record;
        let is_due = |waiter: &WaitingWriter| waiter.owner == owner && deadline.since(waiter.deadline) >= claim.ttl / 3;
        let may_wait = claim.may_queue && claim.mode == Mode::Exclusive && record.has_readers();
        if may_wait && record.waiter.as_ref().is_none_or(is_due) {
            record.waiter = Some(WaitingWriter { owner: owner.clone(), deadline });
            self.needs_write = true;
        }
        let blocked_until = match (&record.foreign, &record.waiter) {
            (Some(foreign), _) if foreign.observe_at.is_some_and(|due| due <= self.now) => {
                self.needs_write = true;
                None
            }
            (Some(foreign), _) => foreign.observe_at.or(foreign.deadline),
            (None, Some(waiter)) if claim.mode == Mode::Shared => Some(waiter.deadline),
            _ => record.holders.iter().map(|entry| entry.deadline).max(),
        };
        let mut contention = Contention::new();
        contention.retry_after = blocked_until.map(|deadline| deadline.since(self.now));
        contention.token = record.holders.last().map(|entry| entry.token);
        contention.place = record.is_awaited_by(&owner).then(|| Place::new(owner));
        contention
    }

    fn deadline(&self, claim: &Claim) -> ServerTime {
        self.now + claim.ttl + self.properties.margin()
    }

    fn next_token(&self, above: Option<FencingToken>) -> Result<FencingToken> {
        let highest = above.max(FencingToken::new(self.record.highest).ok());
        if self.properties.tokens == TokenSource::Clock {
            return FencingToken::new(self.now.0.max(highest.map_or(0, FencingToken::as_u64) + 1));
        }
        let message = "the server's versions cannot be used as fencing tokens: expected integers below 2^53";
        let token = self.revision.and_then(|revision| FencingToken::new(revision).ok());
        let token = token.ok_or_else(|| Error::new(ErrorKind::Unsupported, message))?;
        // The readers of one write have the same token.
        let joins_reader = self.record.holders.last().is_some_and(|entry| entry.token == token);
        token.check_rise(if joins_reader { above } else { highest }).map_err(Error::without_effect)?;
        Ok(token)
    }
}

fn is_available(record: &Record, mode: Mode) -> bool {
    match mode {
        Mode::Shared => record.waiter.is_none() && (record.has_readers() || !record.is_held()),
        _ => !record.is_held(),
    }
}

/// Returns whether another request for `claim` could get a different result.
pub(crate) fn ends_watch(record: &Record, claim: &Claim, what: Watching) -> bool {
    let owner = claim.owner.to_string();
    if what == Watching::Grant {
        return record.is_overwritten || !record.is_held_by(&owner);
    }
    let has_lost_place = claim.place.is_some() && !record.is_awaited_by(&owner);
    has_lost_place || record.is_held_by(&owner) || is_available(record, claim.mode)
}

/// Returns whether the record of a lock has been unused for [`RETENTION`].
pub(crate) fn is_abandoned(record: Record, now: ServerTime, tokens: TokenSource) -> bool {
    let cutoff = ServerTime(0) + now.since(ServerTime(0) + RETENTION);
    let preserves_token = tokens == TokenSource::Clock && record.highest >= cutoff.0;
    record.written <= cutoff && !preserves_token && record.at(cutoff).is_empty()
}

#[cfg(test)]
mod tests;
