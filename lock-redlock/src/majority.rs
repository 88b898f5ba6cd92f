//! Vote counting: decides whether enough servers accepted a request to form a quorum.
use std::time::Duration;

use lock_core::Contention;
use lock_redis::parts::{SHARED, StoredGrant};

use crate::broadcast::responses::Answered;
use crate::instance::{Answer, Vote};
use crate::rules::{TOKEN_WINDOW, micros};

/// How far apart the fences or the clocks of healthy servers usually are at most.
const AGREEMENT: Duration = Duration::from_secs(1);

/// A count of the servers that accepted a request.
///
/// A restarted server may have lost a grant. Its vote counts toward a majority only once its uptime reaches the maximum
/// TTL, by which time any lost grant has expired. Until then, its vote counts only if all servers accept, which shows
/// that no server stores a conflicting grant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Votes {
    /// The number of servers that accepted the request.
    pub yes: usize,
    /// The number of those servers whose uptime had reached the maximum TTL.
    pub of_old: usize,
}

impl Votes {
    /// Counts one accepting server. `is_old` is whether its uptime had reached the maximum TTL.
    pub fn add(&mut self, is_old: bool) {
        self.yes += 1;
        self.of_old += usize::from(is_old);
    }

    /// Returns whether the votes form a quorum: either all `servers` accepted, or a majority accepted with sufficient
    /// uptime.
    pub fn carry(self, servers: usize) -> bool {
        self.of_old >= majority(servers) || self.yes == servers
    }
}

/// Returns the smallest number that is more than half of `servers`.
pub const fn majority(servers: usize) -> usize {
    servers / 2 + 1
}

/// What the servers have answered to one request so far, and what follows from it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Poll<'a> {
    /// Nothing yet, or an error, or a vote.
    pub(crate) answered: &'a [Answered<Vote>],
    pub(crate) longest_lease: Duration,
}

impl<'a> Poll<'a> {
    pub(crate) fn votes(self) -> impl Iterator<Item = &'a Vote> + Clone {
        self.answered.iter().flatten().flatten()
    }

    pub(crate) fn majority(self) -> usize {
        majority(self.answered.len())
    }

    pub(crate) fn yes(self) -> Votes {
        let mut yes = Votes::default();
        let said = self.votes().filter(|vote| matches!(vote.answer, Answer::Yes(_)));
        said.for_each(|vote| yes.add(vote.age >= self.longest_lease));
        yes
    }

    pub(crate) fn is_carried(self) -> bool {
        self.yes().carry(self.answered.len())
    }

    /// Whether the answers that are still to come can no longer change the result.
    pub(crate) fn is_decided(self) -> bool {
        let (yes, open) = (self.yes(), self.answered.iter().filter(|answer| answer.is_none()).count());
        let at_best = Votes { yes: yes.yes + open, of_old: yes.of_old + open };
        if open == 0 || self.is_carried() {
            return open == 0 || self.agrees_on_what_is_left();
        }
        // It is a no when a majority has answered, and somebody else holds too many servers or another token is needed.
        let (free, majority) = (yes.yes + self.below(), self.majority());
        !at_best.carry(self.answered.len())
            && self.votes().count() >= majority
            && if self.wants_another_token() { self.agrees_on_next_token() } else { free + open < majority }
    }

    /// Returns whether a majority reports similar fences or times. Otherwise one of them may be an outlier.
    fn agrees_on_next_token(self) -> bool {
        let target = self.servers_time().unwrap_or_else(|| self.fence());
        let agrees = |vote: &&Vote| match vote.answer {
            Answer::Below(value) | Answer::OffTime(value) => value.abs_diff(target) < micros(AGREEMENT),
            Answer::Yes(_) | Answer::No(_) => false,
        };
        self.votes().filter(agrees).count() >= self.majority()
    }

    /// Returns whether any server has refused the request because of readers.
    pub(crate) fn has_readers(self) -> bool {
        self.votes().any(|vote| matches!(&vote.answer, Answer::No(Some(stored)) if stored.value == SHARED))
    }

    /// Whether so many have said no that no majority can say yes.
    pub(crate) fn is_refused(self) -> bool {
        let no = self.votes().filter(|vote| matches!(vote.answer, Answer::No(_))).count();
        self.answered.len() - no < self.majority()
    }

    /// How many would grant the lock for a higher token.
    fn below(self) -> usize {
        self.votes().filter(|vote| matches!(vote.answer, Answer::Below(_))).count()
    }

    /// What is left of the grant at the servers whose yes counts, the most first.
    fn lefts(self) -> Vec<Duration> {
        let all_must_agree = self.yes().of_old < self.majority();
        let left = self.votes().filter_map(|vote| match vote.answer {
            Answer::Yes(left) if all_must_agree || vote.age >= self.longest_lease => Some(left),
            _ => None,
        });
        let mut left = left.collect::<Vec<_>>();
        left.sort_unstable_by(|one, other| other.cmp(one));
        left.truncate(if all_must_agree { self.answered.len() } else { self.majority() });
        left
    }

    /// What is left of the grant for sure: as long as a majority has it.
    pub(crate) fn left(self) -> Duration {
        self.lefts().last().copied().unwrap_or_default()
    }

    /// Whether another answer would change nothing. It could report more time, if this request has overtaken an earlier
    /// one for a longer grant at one of the servers.
    fn agrees_on_what_is_left(self) -> bool {
        let left = self.lefts();
        left.first().zip(left.last()).is_none_or(|(most, least)| *least > *most / 2)
    }

    /// Returns the lowest fence that a token must exceed to reach a quorum, or the highest if none is enough.
    pub(crate) fn fence(self) -> u64 {
        let below = |vote: &Vote| if let Answer::Below(fence) = vote.answer { Some((fence, vote.age)) } else { None };
        let mut fences: Vec<(u64, Duration)> = self.votes().filter_map(below).collect();
        fences.sort_unstable();
        let mut votes = self.yes();
        let sufficient = fences.iter().find(|(_, age)| {
            votes.add(*age >= self.longest_lease);
            votes.carry(self.answered.len())
        });
        sufficient.or(fences.last()).map_or(0, |(fence, _)| *fence)
    }

    /// The time by which a majority has refused the proposed token.
    pub(crate) fn servers_time(self) -> Option<u64> {
        let time = |vote: &Vote| if let Answer::OffTime(time) = vote.answer { Some(time) } else { None };
        let mut times = self.votes().filter_map(time).collect::<Vec<_>>();
        times.sort_unstable();
        // The one in the middle: a clock that is wrong is at one of the ends.
        (times.len() >= self.majority()).then(|| times[times.len() / 2])
    }

    /// Returns a time that suits more servers, if a minority has narrowly refused `token` and no quorum is left.
    pub(crate) fn compromise(self, token: u64) -> Option<u64> {
        let half = micros(TOKEN_WINDOW) / 2;
        let nearer = |vote: &Vote| match vote.answer {
            Answer::OffTime(time) if (2 * half..3 * half).contains(&time.abs_diff(token)) => {
                Some(token.clamp(time.saturating_sub(half), time + half))
            }
            _ => None,
        };
        self.votes().find_map(nearer).filter(|_| self.contention().is_none())
    }

    /// Whether the lock could be had with another token.
    pub(crate) fn wants_another_token(self) -> bool {
        self.servers_time().is_some() || (self.below() > 0 && self.below() + self.yes().yes >= self.majority())
    }

    /// Whether this claim has got some of the servers and others the rest, so that nobody has the lock.
    pub(crate) fn is_split(self) -> bool {
        let others =
            self.votes().filter_map(|vote| if let Answer::No(stored) = &vote.answer { stored.as_ref() } else { None });
        self.yes().yes > 0 && most_common(others).is_none_or(|(_, servers)| servers < self.majority())
    }

    /// What is in the way, if a majority has answered and something is.
    pub(crate) fn contention(self) -> Option<Contention> {
        let all_stored =
            self.votes().map(|vote| if let Answer::No(stored) = &vote.answer { stored.as_ref() } else { None });
        let all_stored = all_stored.collect::<Vec<_>>();
        let is_held = all_stored.iter().any(Option::is_some);
        // Each new token is above all earlier ones. So others have asked meanwhile, and have given up as this claim
        // does.
        let was_outbid = self.wants_another_token() && self.servers_time().is_none();
        if all_stored.len() < self.majority() || !(is_held || was_outbid) {
            return None;
        }
        // The time until a majority is free. Grants without an end are left out.
        let left = all_stored.iter().filter_map(|stored| stored.map_or(Some(Duration::ZERO), |stored| stored.left));
        let mut left = left.collect::<Vec<_>>();
        left.sort_unstable();
        let mut contention = Contention::new();
        contention.retry_after = left.get(self.majority() - 1).copied().filter(|left| !left.is_zero());
        contention.token = most_common(all_stored.into_iter().flatten())
            .filter(|(_, servers)| *servers >= self.majority())
            .and_then(|(stored, _)| stored.token());
        Some(contention)
    }
}

/// The grant that most servers have, and how many have it.
pub(crate) fn most_common<'a>(
    all_stored: impl Iterator<Item = &'a StoredGrant> + Clone,
) -> Option<(&'a StoredGrant, usize)> {
    let alike = |one: &StoredGrant| all_stored.clone().filter(|other| other.value == one.value).count();
    all_stored.clone().map(|stored| (stored, alike(stored))).max_by_key(|(_, servers)| *servers)
}
