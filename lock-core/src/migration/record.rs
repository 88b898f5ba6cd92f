//! The watermark that records which service's fencing tokens are in use. Both services store it.
use std::fmt;

use super::offset::MARGIN;
use super::pair::{Pair, Side};
use crate::base::shell_word;
use crate::{Error, ErrorKind, FencingToken, Holder, LockName, Result};

/// The prefix of the names of all records.
const PREFIX: &str = "lockctl/migration/";

/// What each switch adds to the watermark. The rest of the watermark is the offset divided by [`MARGIN`], which is
/// always less than this unit. So a later switch always has a higher watermark.
const SWITCH_UNIT: u64 = 10_000;

/// A watermark that records no switch. A client writes it to check that it is able to record a switch.
pub(super) const NO_SWITCH: u64 = 1;

/// Returns whether the watermark `name` belongs to migrations.
pub(crate) fn is_record(name: &LockName) -> bool {
    name.as_str().starts_with(PREFIX)
}

/// The phase of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// Clients use the old service's tokens, with the configured offset.
    NotSwitched,
    /// Clients use the new service's tokens, with the recorded offset.
    Switched,
    /// Clients use the old service's tokens again, with the recorded offset.
    SwitchedBack,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::NotSwitched => "not-switched",
            Self::Switched => "switched",
            Self::SwitchedBack => "switched-back",
        })
    }
}

/// Identifies a migration.
#[derive(Clone, Debug)]
pub(super) struct Id {
    /// The name of its watermark.
    pub(super) name: LockName,
    /// The old service's configured offset.
    pub(super) token_offset: u64,
}

impl Id {
    /// Creates the ID. The offset is part of the record's name, so that a later migration between the same kinds of
    /// service has its own record.
    pub(super) fn new(kinds: &str, token_offset: u64) -> Result<Self> {
        Ok(Self { name: LockName::new(format!("{PREFIX}{kinds}/{token_offset}"))?, token_offset })
    }

    /// Returns the migration whose record is the watermark `name`, if any.
    pub(super) fn parse(name: &LockName) -> Option<Self> {
        let (_, offset) = name.as_str().strip_prefix(PREFIX)?.rsplit_once('/')?;
        Some(Self { name: name.clone(), token_offset: offset.parse().ok()? })
    }

    /// Returns the kinds of the old and the new service, as far as the name shows them.
    pub(super) fn kinds(&self) -> Pair<&str> {
        let (kinds, _offset) = self.name.as_str()[PREFIX.len()..].rsplit_once('/').unwrap_or_default();
        let (old, new) = kinds.split_once('-').unwrap_or((kinds, kinds));
        Pair { old, new }
    }

    /// Returns the advice that follows "run" in a message.
    pub(super) fn discard_command(&self) -> String {
        format!("`lockctl migrate discard {}` with this configuration", shell_word(self.name.as_str()))
    }

    /// Returns the label that a claim stores: `label`, prefixed with a marker. The marker shows that the client takes
    /// part in this migration.
    pub(super) fn mark(&self, label: Option<&str>) -> String {
        match label {
            Some(label) => format!("[{}] {label}", self.name),
            None => format!("[{}]", self.name),
        }
    }

    pub(super) fn is_marked(&self, holder: &Holder) -> bool {
        holder.label.as_deref().is_some_and(|label| label.starts_with(&self.mark(None)))
    }

    /// Removes the marker from a holder's label, and returns whether it had one.
    pub(super) fn unmark(&self, holder: &mut Holder) -> bool {
        let Some(rest) = holder.label.as_deref().and_then(|label| label.strip_prefix(&self.mark(None))) else {
            return false;
        };
        holder.label = rest.strip_prefix(' ').map(str::to_owned);
        true
    }

    /// Decodes a watermark. See [`Record::watermark`].
    pub(super) fn record(&self, watermark: u64) -> Record {
        match watermark / SWITCH_UNIT {
            0 => Record { switches: 0, offset: self.token_offset },
            switches => Record { switches, offset: watermark % SWITCH_UNIT * MARGIN },
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    /// How often the migration has been switched, in either direction.
    pub(super) switches: u64,
    /// What is added to the active service's tokens.
    pub(super) offset: u64,
}

impl Record {
    /// Encodes the record as the value that the services store.
    pub(super) fn watermark(self) -> u64 {
        self.switches * SWITCH_UNIT + self.offset / MARGIN
    }

    pub(super) fn phase(self) -> Phase {
        match self.switches {
            0 => Phase::NotSwitched,
            switches if switches % 2 == 1 => Phase::Switched,
            _ => Phase::SwitchedBack,
        }
    }

    /// Returns the service whose tokens are in use.
    pub(super) fn active(self) -> Side {
        match self.phase() {
            Phase::NotSwitched | Phase::SwitchedBack => Side::Old,
            Phase::Switched => Side::New,
        }
    }

    /// Converts a token of the active service to the one that the application sees.
    pub(super) fn token(self, token: FencingToken) -> Result<FencingToken> {
        FencingToken::new(token.as_u64().saturating_add(self.offset)).map_err(|_| {
            let message = format!("fencing token {token} plus offset {} exceeds {}", self.offset, FencingToken::MAX);
            Error::new(ErrorKind::InvalidConfig, message)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients of different releases share this format.
    #[test]
    fn the_stored_format_is_fixed() {
        let id = Id::new("redis-etcd", 7).unwrap();
        assert_eq!(id.name.as_str(), "lockctl/migration/redis-etcd/7");
        assert_eq!(id.mark(Some("job")), "[lockctl/migration/redis-etcd/7] job");
        for (watermark, phase, offset) in [
            (0, Phase::NotSwitched, 7),
            (NO_SWITCH, Phase::NotSwitched, 7),
            (11_800, Phase::Switched, 1_800_000_000_000_000),
            (20_002, Phase::SwitchedBack, 2_000_000_000_000),
            (30_000, Phase::Switched, 0),
        ] {
            let record = id.record(watermark);
            assert_eq!((record.phase(), record.offset), (phase, offset));
            assert!(phase == Phase::NotSwitched || record.watermark() == watermark);
        }
    }
}
