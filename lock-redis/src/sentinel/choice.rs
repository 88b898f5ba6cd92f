//! Decides which server is the primary when the sentinels disagree.
use lock_core::{Error, ErrorKind, Result};

use super::client::Primary;

/// What each sentinel has reported.
#[derive(Debug)]
pub(super) struct Reports(Vec<Report>);

#[derive(Clone, Debug, Default)]
struct Report {
    /// `None` before the first report.
    latest: Option<Result<Primary>>,
    highest_epoch: u64,
}

impl Report {
    fn primary(&self) -> Option<&Primary> {
        self.latest.as_ref()?.as_ref().ok()
    }
}

impl Reports {
    pub(super) fn new(sentinels: usize) -> Self {
        Self(vec![Report::default(); sentinels])
    }

    pub(super) fn set(&mut self, sentinel: usize, latest: Result<Primary>) {
        let report = &mut self.0[sentinel];
        report.highest_epoch = report.highest_epoch.max(latest.as_ref().map_or(0, |primary| primary.epoch));
        report.latest = Some(latest);
    }

    /// Returns whether a majority has named a primary, or all sentinels have reported.
    pub(super) fn are_sufficient(&self) -> bool {
        self.is_majority(self.0.iter().filter_map(Report::primary).count())
            || self.0.iter().all(|report| report.latest.is_some())
    }

    /// Returns the primary to use, or `None` to keep `current`.
    ///
    /// Each failover increases the epoch, so the highest one wins, as it does among the sentinels. A sentinel that has
    /// never reached the current epoch has missed a failover, and is ignored. One that has reached it and now reports a
    /// lower epoch was reconfigured, and still counts.
    pub(super) fn choose(&self, current: Option<&Primary>) -> Option<Primary> {
        let is_informed = |report: &&Report| current.is_none_or(|current| report.highest_epoch >= current.epoch);
        let named = || self.0.iter().filter(is_informed).filter_map(Report::primary);
        let rank = |primary: &&Primary| {
            let votes = named().filter(|other| other.address == primary.address).count();
            (primary.epoch, votes, current.is_some_and(|current| current.address == primary.address))
        };
        named().max_by_key(rank).cloned()
    }

    /// Returns an error if every sentinel has failed. It is retryable unless a majority has rejected the client.
    pub(super) fn failure(&self) -> Option<Error> {
        if self.0.is_empty() {
            return Some(Error::new(ErrorKind::InvalidConfig, "missing sentinels: expected at least one address"));
        }
        let errors = self.0.iter().map(|report| report.latest.as_ref()?.as_ref().err()).collect::<Option<Vec<_>>>()?;
        let mut rejections = errors.iter().copied().filter(|error| error.kind() != ErrorKind::Unavailable);
        if self.is_majority(rejections.clone().count()) {
            return rejections.next().cloned();
        }
        let messages = Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ");
        Some(Error::new(ErrorKind::Unavailable, format!("no sentinel named a primary: {messages}")))
    }

    fn is_majority(&self, count: usize) -> bool {
        count > self.0.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `b2` is the server `b` in epoch 2.
    fn primary(text: &str) -> Primary {
        Primary { address: (&text[..1], 6379).into(), epoch: text[1..].parse().unwrap() }
    }

    /// Each word has the successive reports of one sentinel.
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

    #[test]
    fn the_highest_epoch_wins_and_only_a_reconfigured_sentinel_can_lower_it() {
        for (current, reported, expected) in [
            (None, "a0 b1 a0", Some("b1")),
            (None, "down pending a0", Some("a0")),
            (None, "a0 a0 b0", Some("a0")),
            (None, "down denied pending", None),
            (Some("a0"), "a0 b1 a0", Some("b1")),
            (Some("a0"), "a0 down b0", Some("a0")),
            (Some("b1"), "b1>down a0 a0", None),
            (Some("b1"), "b1>down b1>down b1>down", None),
            (Some("b1"), "b1 b1>a0 b1>a0", Some("b1")),
            (Some("b1"), "b1>down b1>down b1>down>c0", Some("c0")),
        ] {
            let chosen = reports(reported).choose(current.map(primary).as_ref());
            assert_eq!(chosen, expected.map(primary), "{current:?}: {reported}");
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
