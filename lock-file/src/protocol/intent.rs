//! The entry with which a waiting writer blocks new readers.
//!
//! Mutual exclusion does not depend on it, and it expires soon, so a writer ignores errors here.

use std::time::Duration;

use lock_core::{BootTime, Claim, Place, Result};

use super::chain::Ask;
use super::directory::Directory;
use super::generation::Generation;
use super::live_entries::{self, first_live};
use super::lock_state::LiveEntry;
use super::record::Record;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

/// How long an intent lasts without a request, at most. A waiter sends one at least every 2 s.
const LIFETIME: Duration = Duration::from_secs(6);

/// Returns the place of a claim that may have an intent. It makes the core release the claim.
pub(super) fn place() -> Place {
    Place::new("intent")
}

/// Returns the intent of any waiting writer.
pub(crate) async fn find<D: Directory>(directory: &D, now: BootTime, here: &ClockId) -> Result<Option<LiveEntry>> {
    first_live(directory, directory.list_entries().await?.iter().filter(|name| !name.is_reader()), now, here).await
}

/// Creates the claim's intent, or renews it.
pub(super) async fn renew<D: Directory>(directory: &D, ask: &Ask<'_>) {
    if try_renew(directory, ask).await.is_err() || (ask.released)() {
        let _ = live_entries::end(directory, Subject::Intent(ask.claim.owner)).await;
    }
}

async fn try_renew<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<()> {
    let Ask { claim, clock_id, .. } = *ask;
    let subject = Subject::Intent(claim.owner);
    let now = directory.now().await;
    let deadline = now + claim.ttl.min(LIFETIME);
    let entries = directory.list_entries().await?;
    let own = first_live(directory, entries.iter().filter(|name| name.subject == subject), now, clock_id).await?;
    if let Some(own) = own {
        // A reader may have removed it if it has expired meanwhile.
        if directory.prolong(subject, deadline).await? && directory.now().await < own.deadline {
            return Ok(());
        }
    }
    let life = directory.begin(subject, deadline).await?;
    let record = Record::free(&claim.name, Generation::FIRST, Generation::FIRST.next(), clock_id);
    directory.add_entry(subject, &record.granted(claim, now, life)).await.map(drop)
}

/// Removes the claim's intent, if it may have one.
pub(super) async fn withdraw<D: Directory>(directory: &D, claim: &Claim) {
    if claim.place.is_some() || claim.unsure {
        let _ = live_entries::end(directory, Subject::Intent(claim.owner)).await;
    }
}
