//! The record that stands for all readers of a lock.
//!
//! To a client that does not know readers, it is a grant without a `life` line, which lasts until its deadline. Such a
//! client rejects unknown lines, so the label has the rest: `shared <first> <ended>...`.

use std::iter;

use lock_core::{About, BootTime};

use super::generation::Generation;
use super::record::{Granted, Record};
use crate::liveness::clock_id::ClockId;

const OWNER: &str = "00000000000000000000000000000000";

/// How many ended tokens fit into a label.
pub(super) const MAX_ENDED: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cover {
    /// The token of the group's first reader. Entries with lower tokens belong to groups that have ended.
    pub(super) first: Generation,
    /// The tokens that were force-released. In a shared directory, another user's entry cannot be removed.
    pub(super) ended: Vec<Generation>,
    /// No reader's grant lasts longer.
    pub(super) deadline: BootTime,
    /// Whether the stored deadline is on this process's clock. Otherwise `deadline` is only an upper bound for it.
    pub(super) is_exact: bool,
}

impl Cover {
    pub(super) fn new(first: Generation, deadline: BootTime) -> Self {
        Self { first, ended: Vec::new(), deadline, is_exact: true }
    }

    /// Returns `None` unless `record` is a cover.
    pub(super) fn of(record: &Record, now: BootTime, here: &ClockId) -> Option<Self> {
        let grant = record.grant.as_ref().filter(|grant| grant.held && grant.life.is_none())?;
        let label = grant.about.label.as_ref()?.strip_prefix("shared ").filter(|_| grant.owner.as_u128() == 0)?;
        let mut tokens = label.split(' ').map(|token| token.parse().ok().map(Generation));
        let is_exact = record.clock_id.boot == here.boot && record.clock_id.time_namespace == here.time_namespace;
        Some(Self {
            first: tokens.next()??,
            ended: tokens.collect::<Option<_>>()?,
            deadline: if is_exact { grant.deadline } else { now + grant.ttl },
            is_exact,
        })
    }

    pub(super) fn includes(&self, token: Generation) -> bool {
        token >= self.first && !self.ended.contains(&token)
    }

    /// Returns a cover that lasts at least until `deadline`.
    pub(super) fn until(&self, deadline: BootTime) -> Self {
        Self { deadline: self.deadline.max(deadline), ..self.clone() }
    }

    /// Turns a record without a grant into this cover.
    pub(super) fn on(&self, record: Record, now: BootTime) -> Record {
        let tokens = iter::once(&self.first).chain(&self.ended).map(Generation::to_string);
        let mut about = About::this_process();
        about.label = Some(format!("shared {}", Vec::from_iter(tokens).join(" ")));
        let owner = OWNER.parse().expect("it is a valid owner ID");
        let ttl = self.deadline.since(now);
        Record { grant: Some(Granted { owner, held: true, ttl, deadline: self.deadline, life: None, about }), ..record }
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
        let cover = Cover { ended: vec![token; MAX_ENDED], ..Cover::new(token, at(130)) };
        let free = Record::free(&LockName::new("a").unwrap(), Generation(1), Generation(2), here);
        let record = Record::parse(cover.on(free, at(100)).to_text().as_bytes()).unwrap();
        assert_eq!(Cover::of(&record, at(110), here).as_ref(), Some(&cover));
        let elsewhere = ClockId { time_namespace: here.time_namespace + 1, ..here.clone() };
        assert_eq!(Cover::of(&record, at(5), &elsewhere), Some(Cover { deadline: at(35), is_exact: false, ..cover }));
    }
}
