//! Write intents: the entries with which waiting writers block new readers.
//!
//! A writer ignores errors when it creates, renews or removes its intent. That is safe because mutual exclusion does
//! not depend on intents, and an intent that is left behind expires soon.

use std::time::Duration;

use lock_core::{BootTime, Claim, Place, Result};

use super::directory::Directory;
use super::generation::Generation;
use super::live_entries::{self, first_live};
use super::lock_state::LiveEntry;
use super::record::Record;
use super::request::Request;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

/// The longest time that an intent lasts without being renewed. That is long enough, because a waiter retries at least
/// every 2 s, and each retry renews its intent.
const LIFETIME: Duration = Duration::from_secs(6);

/// Returns the queue place of a claim that may have an intent. lock-core always releases a claim that has a place, and
/// that release removes the intent.
pub(super) fn place() -> Place {
    Place::new("intent")
}

/// Returns whether an earlier response to the claim has had that [`place`].
pub(crate) fn was_announced(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|own| *own == place())
}

/// Returns a live intent, if any writer has one.
pub(crate) async fn find<D: Directory>(directory: &D, now: BootTime, here: &ClockId) -> Result<Option<LiveEntry>> {
    let entries = directory.list_entries().await?;
    let intents = entries.iter().filter(|name| !name.is_reader());
    first_live(directory, intents, now, here).await
}

/// Creates the claim's intent, or renews it.
pub(super) async fn renew<D: Directory>(directory: &D, request: &Request<'_>) {
    let renewal = try_renew(directory, request).await;
    if renewal.is_err() || (request.is_released)() {
        let _ = live_entries::end(directory, Subject::Intent(request.claim.owner)).await;
    }
}

async fn try_renew<D: Directory>(directory: &D, request: &Request<'_>) -> Result<()> {
    let Request { claim, clock_id, .. } = *request;
    let subject = Subject::Intent(claim.owner);
    let now = directory.now().await;
    let deadline = now + claim.ttl.min(LIFETIME);
    let entries = directory.list_entries().await?;
    let own = first_live(directory, entries.iter().filter(|name| name.subject == subject), now, clock_id).await?;
    if let Some(own) = own {
        let is_extended = directory.extend_deadline(subject, deadline).await?;
        // The extension counts only if it came before the old deadline. Otherwise a reader may have removed the expired
        // entry, so a new one is added below.
        if is_extended && directory.now().await < own.deadline {
            return Ok(());
        }
    }

    let life = directory.publish_deadline(subject, deadline).await?;
    let record = Record::free(&claim.name, Generation::FIRST, Generation::FIRST.next(), clock_id);
    directory.add_entry(subject, &record.with_grant(claim, now, life)).await.map(drop)
}

/// Removes the claim's intent, if it may have one.
pub(super) async fn withdraw<D: Directory>(directory: &D, claim: &Claim) {
    if was_announced(claim) || claim.unsure {
        let _ = live_entries::end(directory, Subject::Intent(claim.owner)).await;
    }
}
