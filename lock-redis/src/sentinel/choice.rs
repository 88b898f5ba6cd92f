//! Decides which server is the primary when the sentinels disagree.
use lock_core::{Error, ErrorKind, Result};

use super::client::Primary;

/// The latest report of each sentinel, or `None` before its first one.
#[derive(Debug)]
pub(super) struct Reports(Vec<Option<Result<Primary>>>);

impl Reports {
    pub(super) fn new(sentinels: usize) -> Self {
        Self(vec![None; sentinels])
    }

    pub(super) fn set(&mut self, sentinel: usize, report: Result<Primary>) {
        self.0[sentinel] = Some(report);
    }

    /// Returns whether a majority has named a primary, or all sentinels have reported.
    pub(super) fn are_sufficient(&self) -> bool {
        self.is_majority(self.primaries().count()) || self.0.iter().all(Option::is_some)
    }

    /// Returns the primary to use, or `None` to keep `current`.
    ///
    /// Each failover increases the epoch, so the highest one wins, as it does among the sentinels. But reconfigured
    /// sentinels start over at 0. A majority can therefore move a client to an epoch that is not higher.
    pub(super) fn choose(&self, current: Option<&Primary>) -> Option<Primary> {
        let votes = |primary: &Primary| self.primaries().filter(|other| other.address == primary.address).count();
        let newest = self.primaries().max_by_key(|primary| (primary.epoch, votes(primary)))?;
        let is_newer = current.is_none_or(|current| newest.epoch > current.epoch);
        (is_newer || self.is_majority(votes(newest))).then(|| newest.clone())
    }

    /// Returns an error if a majority has rejected the client, or every sentinel has failed.
    pub(super) fn failure(&self) -> Option<Error> {
        if self.0.is_empty() {
            return Some(Error::new(ErrorKind::InvalidConfig, "missing sentinels: expected at least one address"));
        }
        let errors: Vec<&Error> = self.0.iter().flatten().filter_map(|report| report.as_ref().err()).collect();
        let mut rejections = errors.iter().copied().filter(|error| error.kind() != ErrorKind::Unavailable);
        if self.is_majority(rejections.clone().count()) {
            return rejections.next().cloned();
        }
        let messages = Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ");
        let message = format!("no sentinel named a primary: {messages}");
        (errors.len() == self.0.len()).then(|| Error::new(ErrorKind::Unavailable, message))
    }

    fn primaries(&self) -> impl Iterator<Item = &Primary> {
        self.0.iter().flatten().flatten()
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

    fn reports(text: &str) -> Reports {
        let report = |word| match word {
            "pending" => None,
            "down" => Some(Err(Error::new(ErrorKind::Unavailable, word))),
            "denied" => Some(Err(Error::new(ErrorKind::Denied, word))),
            _ => Some(Ok(primary(word))),
        };
        Reports(text.split_whitespace().map(report).collect())
    }

    #[test]
    fn the_highest_epoch_wins_and_only_a_majority_can_lower_it() {
        for (current, reported, expected) in [
            (None, "a0 b1 a0", Some("b1")),
            (None, "down pending a0", Some("a0")),
            (None, "a0 a0 b0", Some("a0")),
            (None, "down denied pending", None),
            (Some("a0"), "a0 b1 a0", Some("b1")),
            (Some("a0"), "down down b0", None),
            (Some("b1"), "a0 down down", None),
            (Some("b1"), "down down down", None),
            (Some("b1"), "c0 c0 down", Some("c0")),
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
            ("denied denied pending", Some(ErrorKind::Denied)),
        ] {
            assert_eq!(reports(reported).failure().map(|error| error.kind()), expected, "{reported}");
        }
    }
}
