//! The group lease: one record that holds a lock on behalf of all its readers.
//!
//! To an older client that lacks shared locks, a group lease looks like an exclusive grant without a `life` line. Such
//! a grant lasts until its stored deadline.
//!
//! Older clients reject a record with unknown lines. So the fields `first` and `ended` are stored in the grant's label,
//! as `shared <first> <ended>...`.

use std::iter;

use lock_core::{About, BootTime};

use super::generation::Generation;
use super::record::{Record, StoredGrant};
use crate::liveness::clock_id::ClockId;

/// The owner ID that marks a record as a group lease.
const OWNER: &str = "00000000000000000000000000000000";

/// How many ended tokens fit into a label.
pub(super) const MAX_ENDED: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupLease {
    /// The token of the group's first reader. Entries with lower tokens belong to groups that have ended.
    pub(super) first: Generation,
    /// The tokens that were force-released. They are listed here because, in a shared directory, a client cannot remove
    /// the entry of another user's reader.
    pub(super) ended: Vec<Generation>,
    /// When the group lease expires. No reader's grant lasts beyond this time.
    pub(super) deadline: BootTime,
    /// Whether the stored deadline is on this process's clock. If not, `deadline` is only an upper bound: the time of
    /// the read plus the stored TTL.
    pub(super) is_exact: bool,
}

impl GroupLease {
    pub(super) fn new(first: Generation, deadline: BootTime) -> Self {
        Self { first, ended: Vec::new(), deadline, is_exact: true }
    }

    /// Returns `None` unless `record` is a group lease.
    pub(super) fn from_record(record: &Record, now: BootTime, here: &ClockId) -> Option<Self> {
        let grant = record.held_grant()?;
        if grant.life.is_some() || grant.owner.as_u128() != 0 {
            return None;
        }

        let parse_token = |text: &str| text.parse().ok().map(Generation);
        let mut words = grant.about.label.as_ref()?.strip_prefix("shared ")?.split(' ');
        let first = parse_token(words.next()?)?;
        let ended = words.map(parse_token).collect::<Option<_>>()?;

        let is_exact = record.clock_id.boot == here.boot && record.clock_id.time_namespace == here.time_namespace;
        let deadline = if is_exact { grant.deadline } else { now + grant.ttl };
        Some(Self { first, ended, deadline, is_exact })
    }

    pub(super) fn includes(&self, token: Generation) -> bool {
        token >= self.first && !self.ended.contains(&token)
    }

    /// Returns a copy that lasts at least until `deadline`.
    pub(super) fn extended_to(&self, deadline: BootTime) -> Self {
        Self { deadline: self.deadline.max(deadline), ..self.clone() }
    }

    /// Returns `record` with this lease as its grant.
    pub(super) fn stored_in(&self, record: Record, now: BootTime) -> Record {
        let tokens = iter::once(&self.first).chain(&self.ended).map(Generation::to_string);
        let mut about = About::this_process();
        about.label = Some(format!("shared {}", Vec::from_iter(tokens).join(" ")));
        let owner = OWNER.parse().expect("it is a valid owner ID");
        let ttl = self.deadline.since(now);
        Record {
            grant: Some(StoredGrant { owner, held: true, ttl, deadline: self.deadline, life: None, about }),
            ..record
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lock_core::{FencingToken, LockName};

    use super::*;

    #[test]
    fn the_longest_cover_is_read_back_and_bounded_on_another_clock() {
        let at = |seconds| BootTime::from_boot(Duration::from_secs(seconds));
        let here = ClockId::here().unwrap();
        let token = Generation(FencingToken::MAX.as_u64());
        let lease = GroupLease { ended: vec![token; MAX_ENDED], ..GroupLease::new(token, at(130)) };
        let free = Record::free(&LockName::new("a").unwrap(), Generation(1), Generation(2), here);
        let record = Record::parse(lease.stored_in(free, at(100)).to_text().as_bytes()).unwrap();
        assert_eq!(GroupLease::from_record(&record, at(110), here).as_ref(), Some(&lease));
        let elsewhere = ClockId { time_namespace: here.time_namespace + 1, ..here.clone() };
        assert_eq!(
            GroupLease::from_record(&record, at(5), &elsewhere),
            Some(GroupLease { deadline: at(35), is_exact: false, ..lease })
        );
    }
}
