//! Compares the two copies of a migration's record.
//!
//! They differ if a switch was interrupted, if a service has lost its data, or if the switch was made between one of
//! these services and a third service of the same kind as the other. The stored data does not show which cause applies,
//! so only the operator can choose the remedy.
use std::cmp::Ordering;
use std::time::Duration;

use super::pair::{Pair, Side};
use super::record::{Id, Phase, Record};
use crate::{Finding, Result};

/// How long to wait before reading differing copies again, so that a switch in progress can write its second copy.
const WRITE_TIME: Duration = Duration::from_millis(200);

/// The records of the old and the new service.
#[derive(Clone, Copy, Debug)]
pub(super) struct Copies {
    records: Pair<Record>,
}

/// Reads the two watermarks with `request`. This does not repair a copy.
pub(super) async fn read<F: Future<Output = Result<Pair<u64>>>>(id: &Id, request: impl Fn() -> F) -> Result<Copies> {
    let mut records = request().await?.map(|watermark| id.record(watermark));
    if records.old != records.new {
        tokio::time::sleep(WRITE_TIME).await;
        records = request().await?.map(|watermark| id.record(watermark));
    }
    Ok(Copies { records })
}

impl Copies {
    /// Returns the record that clients follow.
    pub(super) fn latest(self) -> Record {
        self.records[self.ahead().unwrap_or(Side::Old)]
    }

    /// Returns the service that has the later record, or `None` if they agree.
    pub(super) fn ahead(self) -> Option<Side> {
        let Pair { old, new } = self.records;
        match old.switches.cmp(&new.switches).then(old.offset.cmp(&new.offset)) {
            Ordering::Greater => Some(Side::Old),
            Ordering::Less => Some(Side::New),
            Ordering::Equal => None,
        }
    }

    /// Returns the warning for an operator, if the copies differ.
    pub(super) fn warning(self, id: &Id) -> Option<Finding> {
        let ahead = self.ahead()?;
        let behind = ahead.other();
        let phase = self.latest().phase();
        let back = if phase == Phase::SwitchedBack { " --back" } else { "" };
        let mut remedy = format!(
            "if the switch was interrupted, or the {} has lost data, run `lockctl migrate switch{back}` again",
            behind.role()
        );
        if self.records[behind].switches == 0 {
            remedy += &format!("; if it was a rehearsal that no client used, run {}", id.discard_command());
        }
        let found = format!("only the {} records the phase {phase}, in {}", ahead.role(), id.name);
        let consequence =
            "clients with migrate_to follow that record, so fenced resources reject the clients without it";
        Some(Finding::warning("migration", found, consequence, remedy))
    }

    /// Returns the warning for a client, if the copies differ. Its remedy differs from the operator's, because the
    /// client's first acquire repairs the copy that is behind.
    pub(super) fn warning_for_client(self, id: &Id) -> Option<Finding> {
        let remedy = "this client follows that record, and copies it; if the switch was only a rehearsal, give all \
                      other clients this configuration now, since fenced resources reject their tokens";
        Some(Finding { remedy: remedy.to_owned(), ..self.warning(id)? })
    }
}
