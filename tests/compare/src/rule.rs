//! The invariants that a trial is checked against.
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::trial_log::{Fence, Line};

/// A violation of a [`Rule`].
#[derive(Clone, Debug)]
pub struct Finding {
    /// The violated rule.
    pub rule: Rule,
    /// How long the violation lasted, or zero if it has no duration.
    pub duration: Duration,
    /// The log lines that prove the violation, ending with the one at which it occurred.
    pub evidence: Vec<Line>,
}

/// An invariant of a lock or of the resource that it protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    /// Mutual exclusion: no two clients consider themselves the holder at the same time, and the lock is not granted
    /// while another client still considers itself the holder.
    OneHolder,
    /// Fencing tokens increase strictly.
    RisingTokens,
    /// The service keeps no orphaned lock, that is, a lock that no client holds.
    NoGhost,
    /// A holder that loses the lock is notified before the next grant.
    Notice,
    /// The resource accepts no write from an earlier holder after a later holder has accessed it.
    NoStaleWrite(Fence),
    /// No write overwrites a value that the writer has not seen.
    NoLostUpdate(Fence),
    /// The resource never rejects the current holder.
    HolderServed(Fence),
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.rule)?;
        if !self.duration.is_zero() {
            write!(f, ", for {:?}", self.duration)?;
        }
        for line in &self.evidence {
            let json = serde_json::to_string(line).map_err(|_| fmt::Error)?;
            write!(f, "\n    {json}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OneHolder => write!(f, "two clients held the lock concurrently"),
            Self::RisingTokens => write!(f, "a fencing token was repeated or went backwards"),
            Self::NoGhost => write!(f, "the service kept a lock that no client held"),
            Self::Notice => write!(f, "a holder was notified of its lost lease only after the next grant"),
            Self::NoStaleWrite(fence) => write!(f, "a stale write was accepted ({fence})"),
            Self::NoLostUpdate(fence) => write!(f, "an update was lost ({fence})"),
            Self::HolderServed(fence) => write!(f, "the current holder was rejected ({fence})"),
        }
    }
}
