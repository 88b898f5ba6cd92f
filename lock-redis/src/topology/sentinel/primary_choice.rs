//! Decides which server is the primary when the sentinels disagree.
use lock_core::{Address, Error, ErrorKind, Result};

use super::client::Primary;
use super::identity::Sighting;

/// What each sentinel has reported.
#[derive(Debug)]
pub(super) struct Reports {
    by_sentinel: Vec<Report>,
}

#[derive(Clone, Debug, Default)]
struct Report {
    /// The primary that the sentinel has named last, even if the sentinel has failed since.
    named: Option<Primary>,
    failure: Option<Error>,
    highest_epoch: u64,
}

impl Report {
    /// Returns the primary that the sentinel names now.
    fn primary(&self) -> Option<&Primary> {
        if self.failure.is_some() { None } else { self.named.as_ref() }
    }
}

/// Orders the candidates for the primary. The fields are compared from top to bottom, so a later field only breaks a
/// tie.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    epoch: u64,
    /// The votes of the sentinels that respond.
    live_votes: usize,
    /// The live votes, plus the last vote of each sentinel that has failed since.
    all_votes: usize,
    is_current: bool,
}

impl Reports {
    pub(super) fn new(sentinels: usize) -> Self {
        Self { by_sentinel: vec![Report::default(); sentinels] }
    }

    pub(super) fn set(&mut self, sentinel: usize, latest: Result<Primary>) {
        let report = &mut self.by_sentinel[sentinel];
        report.failure = latest.as_ref().err().cloned();
        if let Ok(primary) = latest {
            report.highest_epoch = report.highest_epoch.max(primary.epoch);
            report.named = Some(primary);
        }
    }

    pub(super) fn have_a_primary(&self) -> bool {
        self.named_now().next().is_some()
    }

    /// Returns whether a majority agrees on a primary, or all sentinels have reported.
    pub(super) fn are_sufficient(&self) -> bool {
        self.named_now().any(|primary| self.is_majority(votes(primary, self.named_now())))
            || self.by_sentinel.iter().all(|report| report.named.is_some() || report.failure.is_some())
    }

    /// Returns the primary to use, `None` to keep `current`, or an error if none can be trusted.
    ///
    /// Each failover increases the epoch, so the primary with the highest epoch wins. The sentinels use the same rule.
    /// Within one epoch, a primary needs more votes than any other. A sentinel that has failed keeps its last vote, so
    /// that a client does not move to a stray server just because the client has lost contact with the other sentinels.
    ///
    /// A sentinel that has never reported the epoch of `current`, or a higher one, has missed a failover and is
    /// ignored. A sentinel that did report such an epoch and now reports a lower one was reconfigured, and still
    /// counts.
    pub(super) fn choose(&self, current: Option<&Primary>) -> Result<Option<Primary>> {
        let is_informed = |report: &&Report| current.is_none_or(|current| report.highest_epoch >= current.epoch);
        let informed: Vec<&Report> = self.by_sentinel.iter().filter(is_informed).collect();
        let named_now = || informed.iter().filter_map(|report| report.primary());
        let named_last = || informed.iter().filter_map(|report| report.named.as_ref());
        let rank = |primary: &Primary| Rank {
            epoch: primary.epoch,
            live_votes: votes(primary, named_now()),
            all_votes: votes(primary, named_last()),
            is_current: current.is_some_and(|current| current.address == primary.address),
        };

        let Some(best) = named_now().max_by_key(|primary| rank(primary)) else { return Ok(None) };
        let best_rank = rank(best);
        for rival in named_last().filter(|rival| !rival.is_same_server(best)) {
            let rival_rank = rank(rival);
            if rival.epoch >= best.epoch && rival_rank.all_votes >= best_rank.all_votes {
                return Err(conflict(best, rival));
            }
            let is_best_outvoted = match best.is_related(rival) {
                // Within one deployment, a higher epoch proves a failover, regardless of the votes.
                Some(true) => false,
                // These are two deployments that use the same service name. A higher epoch in another deployment does
                // not prove a failover, so the votes decide.
                Some(false) => rival_rank.all_votes > best_rank.all_votes,
                // The relation is unknown. After a real failover, the sentinels that still respond adopt the new epoch
                // within moments. So only their votes decide.
                None => rival_rank.live_votes > best_rank.live_votes,
            };
            if is_best_outvoted && !best_rank.is_current {
                return if rival_rank.is_current { Ok(None) } else { Err(conflict(best, rival)) };
            }
        }
        Ok(Some(best.clone()))
    }

    /// Returns what the sentinels have seen at `address`. A sentinel that has failed is included only if no sentinel
    /// currently names a primary.
    pub(super) fn sightings(&self, address: &Address) -> Vec<Sighting> {
        let is_stale = |report: &Report| report.failure.is_some() && self.have_a_primary();
        let named =
            self.by_sentinel.iter().filter(|report| !is_stale(report)).filter_map(|report| report.named.as_ref());
        named.filter(|primary| primary.address == *address).filter_map(|primary| primary.sighting.clone()).collect()
    }

    /// Returns an error if every sentinel has failed. The error is retryable unless a majority of the sentinels has
    /// rejected the client.
    pub(super) fn failure(&self) -> Option<Error> {
        if self.by_sentinel.is_empty() {
            return Some(Error::new(ErrorKind::InvalidConfig, "missing sentinels: expected at least one address"));
        }
        // The `?` returns `None` if any sentinel has not failed.
        let errors = self.by_sentinel.iter().map(|report| report.failure.as_ref()).collect::<Option<Vec<_>>>()?;
        let mut rejections = errors.iter().copied().filter(|error| error.kind() != ErrorKind::Unavailable);
        if self.is_majority(rejections.clone().count()) {
            return rejections.next().cloned();
        }
        let messages = Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ");
        Some(Error::summary(format!("no sentinel named a primary: {messages}"), errors))
    }

    fn named_now(&self) -> impl Iterator<Item = &Primary> {
        self.by_sentinel.iter().filter_map(Report::primary)
    }

    fn is_majority(&self, count: usize) -> bool {
        count > self.by_sentinel.len() / 2
    }
}

fn votes<'a>(primary: &Primary, named: impl Iterator<Item = &'a Primary>) -> usize {
    named.filter(|other| other.is_same_server(primary)).count()
}

fn conflict(one: &Primary, other: &Primary) -> Error {
    let describe = |primary: &Primary| format!("{} (epoch {})", primary.address, primary.epoch);
    let one = describe(one);
    let other = describe(other);
    let message = format!("the sentinels disagree about the primary: {one} or {other}; restore or reconfigure them");
    Error::new(ErrorKind::Unavailable, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a primary such as `b2`, which is the server `b` in epoch 2.
    ///
    /// The servers `a`, `b` and `c` belong to one deployment, and `x` belongs to another. For the server `u`, the
    /// sentinels list no servers, so its deployment is unknown.
    fn primary(text: &str) -> Primary {
        let address = |name: &str| Address::from((name, 6379));
        let (name, epoch) = text.split_at(1);
        let servers = match name {
            "u" => None,
            "x" => Some(vec![address(name)]),
            _ => Some(["a", "b", "c"].map(address).into()),
        };
        Primary { address: address(name), epoch: epoch.parse().unwrap(), sighting: None, servers }
    }

    /// Parses the reports of all sentinels. Each word of `text` describes one sentinel, and lists its successive
    /// reports separated by `>`.
    fn reports(text: &str) -> Reports {
        let mut reports = Reports::new(text.split_whitespace().count());
        for (sentinel, history) in text.split_whitespace().enumerate() {
            for word in history.split('>') {
                match word {
                    "pending" => {}
                    "down" => reports.set(sentinel, Err(Error::new(ErrorKind::Unavailable, word))),
                    "denied" => reports.set(sentinel, Err(Error::new(ErrorKind::Denied, word))),
                    _ => reports.set(sentinel, Ok(primary(word))),
                }
            }
        }
        reports
    }

    /// Checks each case with the sentinels in every position. A case has the current primary, the reports and the
    /// expected choice.
    fn assert_choices(cases: &[(Option<&str>, &str, &str)]) {
        for (current, reported, expected) in cases {
            let mut reports = reports(reported);
            for _ in 0..reports.by_sentinel.len() {
                reports.by_sentinel.rotate_left(1);
                let chosen = match reports.choose(current.map(primary).as_ref()) {
                    Ok(Some(chosen)) => format!("{}{}", chosen.address.host, chosen.epoch),
                    Ok(None) => "unchanged".to_owned(),
                    Err(_) => "conflict".to_owned(),
                };
                assert_eq!(chosen, *expected, "{current:?}: {reported}");
            }
        }
    }

    #[test]
    fn the_highest_epoch_wins_and_only_a_reconfigured_sentinel_can_lower_it() {
        assert_choices(&[
            (None, "a0 b1 a0", "b1"),
            (None, "x0 down b1", "b1"),
            (None, "down pending a0", "a0"),
            (None, "down denied pending", "unchanged"),
            (Some("a0"), "a0 b1 a0", "b1"),
            (Some("a0"), "a0>down a0>b1 a0>down", "b1"),
            (Some("b1"), "b1>down a0 a0", "unchanged"),
            (Some("b1"), "b1>down b1>down b1>down", "unchanged"),
            (Some("b1"), "b1 b1>x0 b1>x0", "b1"),
            (Some("b1"), "b1>down b1>down>x0 b1>down>x0", "x0"),
            (Some("b1"), "b1>x0 down", "x0"),
        ]);
    }

    #[test]
    fn within_an_epoch_a_primary_needs_the_most_votes() {
        assert_choices(&[
            (None, "a0 a0 x0", "a0"),
            (None, "a0 down x0", "conflict"),
            (None, "a0 pending x0", "conflict"),
            (None, "a0 b0 c0", "conflict"),
            (Some("x0"), "down>a0 down x0", "conflict"),
            (Some("x0"), "down>a0 down>a0 x0", "a0"),
            (Some("a0"), "a0 a0>down x0", "a0"),
            (Some("a0"), "a0>down a0>down x0", "conflict"),
            (Some("a0"), "a0 a0>down a0>down x0 x0", "conflict"),
            (Some("b1"), "b1>down b1>down b1>down>x0", "conflict"),
        ]);
    }

    #[test]
    fn an_unrelated_epoch_does_not_beat_more_votes() {
        assert_choices(&[
            (None, "a0 a0 x9", "conflict"),
            (Some("a0"), "a0 a0 x9", "unchanged"),
            (Some("a0"), "a0 a0>down x9", "unchanged"),
            (Some("a0"), "a0 a0 a0>u1", "unchanged"),
            (Some("a0"), "a0 a0>u1 a0>u1", "u1"),
            (Some("a0"), "a0>down a0>down a0>u1", "u1"),
        ]);
    }

    #[test]
    fn a_new_client_waits_for_agreement() {
        for (reported, expected) in [("a0 x0 pending", false), ("a0 a0 pending", true), ("a0 x0 down", true)] {
            assert_eq!(reports(reported).are_sufficient(), expected, "{reported}");
        }
    }

    #[test]
    fn a_failure_is_final_only_if_a_majority_rejects_the_client() {
        for (reported, expected) in [
            ("", Some(ErrorKind::InvalidConfig)),
            ("down down pending", None),
            ("down down denied", Some(ErrorKind::Unavailable)),
            ("denied denied pending", None),
            ("denied denied down", Some(ErrorKind::Denied)),
        ] {
            assert_eq!(reports(reported).failure().map(|error| error.kind()), expected, "{reported}");
        }
    }
}
