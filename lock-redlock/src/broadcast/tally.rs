//! Evaluates the votes on one request: a quorum, a rejection, a split vote, or the need for another token.
use std::cmp::Reverse;
use std::time::Duration;

use lock_core::Contention;
use lock_redis::parts::{SHARED, StoredGrant};

use super::responses::{Response, successes};
use crate::instance::{Answer, Vote};
use crate::majority::{Votes, majority};
use crate::micros::micros;
use crate::rules::TOKEN_WINDOW;

/// The fences or the clocks of healthy servers usually differ by less than this.
const USUAL_SKEW: Duration = Duration::from_secs(1);

/// The responses to one request so far.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tally<'a> {
    pub(super) responses: &'a [Response<Vote>],
    pub(super) max_ttl: Duration,
    pub(super) drift: f64,
}

/// A server that would grant the lock for a token above `fence`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReportedFence {
    fence: u64,
    uptime: Duration,
}

impl<'a> Tally<'a> {
    fn votes(self) -> impl Iterator<Item = &'a Vote> + Clone {
        successes(self.responses)
    }

    fn majority(self) -> usize {
        majority(self.responses.len())
    }

    pub(crate) fn accepted(self) -> Votes {
        let mut accepted = Votes::default();
        for vote in self.votes().filter(|vote| vote.is_accepted()) {
            accepted.add(vote.age >= self.max_ttl);
        }
        accepted
    }

    pub(crate) fn has_quorum(self) -> bool {
        self.accepted().is_quorum(self.responses.len())
    }

    /// Returns whether a majority has accepted. Unlike a quorum, this includes servers that have recently restarted.
    pub(crate) fn is_accepted_by_majority(self) -> bool {
        self.accepted().yes >= self.majority()
    }

    /// Returns whether so many servers have rejected the request that no majority can accept it.
    pub(crate) fn is_rejected(self) -> bool {
        let rejected = self.votes().filter(|vote| matches!(vote.answer, Answer::No(_))).count();
        self.responses.len() - rejected < self.majority()
    }

    /// Returns whether the pending responses can no longer change the result.
    pub(crate) fn is_decided(self) -> bool {
        let pending = self.responses.iter().filter(|response| response.is_none()).count();
        if pending == 0 {
            return true;
        }
        if self.has_quorum() {
            return self.agrees_on_ttl();
        }
        if self.votes().count() < self.majority() {
            return false;
        }

        // Without a quorum, the caller needs to know the cause: another token is needed, or other clients hold the lock
        // on too many servers. Either cause rules out a quorum.
        if self.needs_another_token() {
            return self.agrees_on_next_token();
        }
        let possibly_free = self.accepted().yes + self.fences().count() + pending;
        possibly_free < self.majority()
    }

    /// Returns the grant's remaining TTL on the servers that form the quorum, longest first.
    fn quorum_ttls(self) -> Vec<Duration> {
        let needs_all = self.accepted().of_old < self.majority();
        let ttls = self.votes().filter_map(|vote| match vote.answer {
            Answer::Yes(ttl) if needs_all || vote.age >= self.max_ttl => Some(ttl),
            _ => None,
        });
        let mut ttls = ttls.collect::<Vec<_>>();
        ttls.sort_unstable_by_key(|ttl| Reverse(*ttl));
        ttls.truncate(if needs_all { self.responses.len() } else { self.majority() });
        ttls
    }

    /// Returns for how long a quorum is certain to store the grant, even if the servers' clocks run fast.
    pub(crate) fn safe_ttl(self) -> Duration {
        let ttl = self.quorum_ttls().last().copied().unwrap_or_default();
        ttl.saturating_sub(ttl.mul_f64(self.drift))
    }

    /// Returns whether the servers of the quorum report similar TTLs. If they do not, this request may have reached one
    /// server before an earlier request that has a longer TTL. A pending response could then report more time, so it is
    /// worth waiting for.
    fn agrees_on_ttl(self) -> bool {
        let ttls = self.quorum_ttls();
        match (ttls.first(), ttls.last()) {
            (Some(&longest), Some(&shortest)) => shortest > longest / 2,
            _ => true,
        }
    }

    fn fences(self) -> impl Iterator<Item = ReportedFence> {
        self.votes().filter_map(|vote| match vote.answer {
            Answer::Below(fence) => Some(ReportedFence { fence, uptime: vote.age }),
            _ => None,
        })
    }

    /// Returns whether a quorum could grant the lock for another token.
    pub(crate) fn needs_another_token(self) -> bool {
        let too_low = self.fences().count();
        self.server_time().is_some() || (too_low > 0 && too_low + self.accepted().yes >= self.majority())
    }

    /// Returns whether a majority reports similar fences or times. Without such a majority, the next token could be
    /// based on an outlier.
    fn agrees_on_next_token(self) -> bool {
        let target = self.server_time().unwrap_or_else(|| self.fence());
        let agrees = |vote: &&Vote| match vote.answer {
            Answer::Below(value) | Answer::OffTime(value) => value.abs_diff(target) < micros(USUAL_SKEW),
            Answer::Yes(_) | Answer::No(_) => false,
        };
        self.votes().filter(agrees).count() >= self.majority()
    }

    /// Returns the lowest fence that a token must exceed to reach a quorum. If exceeding all reported fences would not
    /// give a quorum either, returns the highest of them.
    pub(crate) fn fence(self) -> u64 {
        let mut fences = self.fences().collect::<Vec<_>>();
        fences.sort_unstable();
        let mut votes = self.accepted();
        for reported in &fences {
            votes.add(reported.uptime >= self.max_ttl);
            if votes.is_quorum(self.responses.len()) {
                return reported.fence;
            }
        }
        fences.last().map_or(0, |highest| highest.fence)
    }

    /// Returns the time of each server that has rejected the token as too far from its clock.
    fn reported_times(self) -> impl Iterator<Item = u64> {
        self.votes().filter_map(|vote| match vote.answer {
            Answer::OffTime(time) => Some(time),
            _ => None,
        })
    }

    /// Returns the servers' time, if a majority has rejected the token as too far from their clocks.
    pub(crate) fn server_time(self) -> Option<u64> {
        let mut times = self.reported_times().collect::<Vec<_>>();
        if times.len() < self.majority() {
            return None;
        }
        times.sort_unstable();
        // The median ignores a wrong clock.
        Some(times[times.len() / 2])
    }

    /// Returns a time on which to base the next token, if a server has rejected `token` as just outside its window.
    ///
    /// This helps when the quorum needs a server whose clock differs from the others. The time lies between `token` and
    /// that server's clock, so that more servers accept it. Returns `None` if the lock is contended.
    pub(crate) fn compromise_time(self, token: u64) -> Option<u64> {
        let window = micros(TOKEN_WINDOW);
        let half_window = window / 2;
        let narrow_miss = window..window + half_window;
        let server_time = self.reported_times().find(|time| narrow_miss.contains(&time.abs_diff(token)))?;
        if self.contention().is_some() {
            return None;
        }
        Some(token.clamp(server_time.saturating_sub(half_window), server_time + half_window))
    }

    /// Returns, for each vote, the conflicting grant that the server reported.
    fn conflicts(self) -> impl Iterator<Item = Option<&'a StoredGrant>> + Clone {
        self.votes().map(|vote| if let Answer::No(stored) = &vote.answer { stored.as_ref() } else { None })
    }

    /// Returns whether any server has rejected the request because of readers.
    pub(crate) fn has_readers(self) -> bool {
        self.conflicts().flatten().any(|stored| stored.value == SHARED)
    }

    /// Returns the conflicting grant that a majority stores, if there is one.
    fn majority_conflict(self) -> Option<&'a StoredGrant> {
        let (grant, copies) = most_common(self.conflicts().flatten())?;
        if copies >= self.majority() { Some(grant) } else { None }
    }

    /// Returns whether some servers accepted this claim and no other claim has a majority, so that the lock is free.
    pub(crate) fn is_split(self) -> bool {
        self.accepted().yes > 0 && self.majority_conflict().is_none()
    }

    /// Describes the contention, if a majority has responded and other clients hold the lock or compete for it.
    pub(crate) fn contention(self) -> Option<Contention> {
        let is_held = self.conflicts().any(|stored| stored.is_some());
        // A proposal's token exceeds all tokens that its client has seen. If a fence is higher still, other clients
        // have made proposals in the meantime. They have withdrawn those proposals, just as this claim withdraws its
        // own.
        let has_competitors = self.needs_another_token() && self.server_time().is_none();
        if self.votes().count() < self.majority() || !(is_held || has_competitors) {
            return None;
        }
        let mut contention = Contention::new();
        contention.retry_after = self.time_until_majority_is_free().filter(|time| !time.is_zero());
        contention.token = self.majority_conflict().and_then(StoredGrant::token);
        Some(contention)
    }

    /// Returns how long it takes until the conflicting grants have expired on a majority of the servers, or `None` if
    /// too many of them have no expiry.
    fn time_until_majority_is_free(self) -> Option<Duration> {
        let free_after = self.conflicts().filter_map(|conflict| match conflict {
            Some(grant) => grant.left,
            None => Some(Duration::ZERO),
        });
        let mut free_after = free_after.collect::<Vec<_>>();
        free_after.sort_unstable();
        free_after.get(self.majority() - 1).copied()
    }
}

/// Returns the grant that the most servers store, and its number of copies.
pub(crate) fn most_common<'a>(all: impl Iterator<Item = &'a StoredGrant> + Clone) -> Option<(&'a StoredGrant, usize)> {
    let copies = |grant: &StoredGrant| all.clone().filter(|other| other.value == grant.value).count();
    all.clone().map(|grant| (grant, copies(grant))).max_by_key(|(_, copies)| *copies)
}

#[cfg(test)]
mod tests;
