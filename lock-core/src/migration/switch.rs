//! What an operator does in a migration: read its status, and switch it.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;

use super::backend::MigrationBackend;
use super::clients::Clients;
use super::copies::{self, Copies};
use super::history::{History, discard};
use super::offset::{MARGIN, offset_between};
use super::outsiders::{self, Outsiders};
use super::pair::{Pair, Side};
use super::preflight::same_service;
use super::record::{Id, NO_SWITCH, Phase, Record};
use super::services::Services;
use super::watermarks;
use crate::{Error, ErrorKind, Finding, LockClientBuilder, LockGuard, LockName, Result};

/// The lock that serializes switches, and whose grants show each service's current token.
const SWITCH_LOCK: &str = "lockctl/migration";
const SWITCH_LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of [`Migration::status`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MigrationStatus {
    /// Which service's tokens are in use.
    pub phase: Phase,
    /// The `token_offset` for a client that uses only that service.
    pub token_offset: u64,
    /// Set if only one service records this phase.
    pub warning: Option<Finding>,
}

impl From<Record> for MigrationStatus {
    fn from(record: Record) -> Self {
        Self { phase: record.phase(), token_offset: record.offset, warning: None }
    }
}

/// The result of [`Migration::check_history`].
#[derive(Debug)]
#[non_exhaustive]
pub struct HistoryFindings {
    /// Set if the configuration does not continue the recorded tokens. In that case, the tokens after a switch would
    /// not continue them either.
    pub tokens: Option<Finding>,
    /// A warning about the order of the URLs, or a note if the records could not be read.
    pub other: Option<Finding>,
}

impl HistoryFindings {
    /// Returns the findings that are set, with `other` before `tokens`.
    pub fn into_vec(self) -> Vec<Finding> {
        self.other.into_iter().chain(self.tokens).collect()
    }
}

/// A migration between two services, with a client for each.
#[derive(Debug)]
pub struct Migration {
    clients: Clients,
    id: Id,
}

impl Migration {
    /// Returns the builder of a client that holds each lock on both services. `kinds` names the two kinds of service,
    /// as in `redis-etcd`, and `token_offset` is the old service's offset. All clients of a migration must use the same
    /// values.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](ErrorKind::InvalidConfig) unless both backends have watermarks.
    pub fn builder(services: [LockClientBuilder; 2], kinds: &str, token_offset: u64) -> Result<LockClientBuilder> {
        let id = Id::new(kinds, token_offset)?;
        for (side, service) in Side::BOTH.into_iter().zip(&services) {
            if !service.capabilities().has_watermarks {
                let message = format!("migrate_to needs watermarks, which the {}'s backend lacks", side.role());
                return Err(Error::new(ErrorKind::InvalidConfig, message));
            }
        }
        let [old, new] = services;
        Ok(old.combine(new, |old, new| Arc::new(MigrationBackend { services: Services::new(old, new, id) })))
    }

    /// Opens the migration for its operator. The arguments are those of [`builder`](Self::builder).
    ///
    /// # Errors
    ///
    /// [`InvalidName`](ErrorKind::InvalidName) if `kinds` cannot be part of a name.
    pub fn new(services: [LockClientBuilder; 2], kinds: &str, token_offset: u64) -> Result<Self> {
        let [old, new] = services;
        let clients = Pair { old, new }.map(|service| service.without_takeover_delay().build());
        Ok(Self { id: Id::new(kinds, token_offset)?, clients })
    }

    /// Returns the name of the watermark that records the phase.
    pub fn record_name(&self) -> &LockName {
        &self.id.name
    }

    /// Reads the phase.
    ///
    /// # Errors
    ///
    /// If either service fails.
    pub async fn status(&self) -> Result<MigrationStatus> {
        let copies = self.raise_record(0).await?;
        Ok(MigrationStatus { warning: copies.warning(&self.id), ..copies.latest().into() })
    }

    /// Compares the configuration with the records of other migrations.
    pub async fn check_history(&self) -> HistoryFindings {
        let (old, new) = match join(History::read(&self.clients.old), History::read(&self.clients.new)).await {
            (Ok(old), Ok(new)) => (old, new),
            (Err(note), _) | (_, Err(note)) => return HistoryFindings { tokens: None, other: Some(note) },
        };
        match self.raise_record(0).await.map(Copies::latest) {
            // This migration has been switched. The switch continued the earlier migrations' tokens, and copied their
            // records to the new service. So only check that no later migration has replaced this one.
            Ok(record) if record.switches > 0 => {
                let tokens = old.check_superseded(record).or_else(|| new.check_superseded(record));
                HistoryFindings { tokens, other: None }
            }
            _ => HistoryFindings {
                tokens: old.check_offset(self.id.kinds().old, self.id.token_offset),
                other: old.check_direction(&new, &self.id),
            },
        }
    }

    /// Deletes a record from both services, as [`discard`] does.
    ///
    /// # Errors
    ///
    /// If either service fails, or the record appears to be in use.
    pub async fn discard(&self, record: &LockName) -> Result<bool> {
        let clients = [self.clients.old.clone(), self.clients.new.clone()];
        discard(&clients, self.id.token_offset, record).await
    }

    /// Returns the clients that hold or wait for a lock on only one service.
    ///
    /// # Errors
    ///
    /// If either service fails, or cannot list its locks.
    pub async fn outsiders(&self) -> Result<Outsiders> {
        outsiders::find(&self.clients, &self.id).await
    }

    /// Makes clients use the new service's tokens, or the old service's tokens again if `is_back` is set.
    ///
    /// If clients already use those tokens, this only completes an interrupted switch. Unless `skips_copy` is set, it
    /// first copies the watermarks to the service that it switches to.
    ///
    /// The caller has to ensure that no client uses only one service.
    ///
    /// # Errors
    ///
    /// If either service fails, or no offset is possible. The switch may have taken effect.
    pub async fn switch(&self, is_back: bool, skips_copy: bool) -> Result<MigrationStatus> {
        let guards = self.acquire_switch_locks().await?;
        // First check that the record can be written on both services. If one service rejected the switch, clients
        // would be unable to repair its copy.
        let copies = self.raise_record(NO_SWITCH).await?;
        let mut record = copies.latest();
        if record.switches == 1 && !is_back {
            self.check_not_rehearsal(copies, &guards)?;
        }
        let from = if is_back { Side::New } else { Side::Old };
        let to = from.other();
        let names =
            if skips_copy { Vec::new() } else { watermarks::copy(&self.clients, from, record.active()).await? };
        if record.active() == from {
            let mut offset = offset_between(record.token(guards[from].token())?, guards[to].token())?;
            // A later migration from this service will have this offset in the name of its record. Skip the offsets
            // that earlier migrations have in their names, so that the later migration cannot find one of their
            // records.
            let ids = names.iter().filter_map(Id::parse).chain([self.id.clone()]);
            let used = Vec::from_iter(ids.map(|id| id.token_offset));
            while used.contains(&offset) {
                offset += MARGIN;
            }
            guards.old.confirm().await?;
            guards.new.confirm().await?;
            record = Record { switches: record.switches + 1, offset };
        }
        if record.switches > 0 {
            record = self.raise_record(record.watermark()).await?.latest();
        }
        Ok(record.into())
    }

    /// Closes both clients.
    pub async fn close(&self, timeout: Duration) {
        join(self.clients.old.close(timeout), self.clients.new.close(timeout)).await;
    }

    /// Fails if the recorded switch appears to be left over from a rehearsal. That is the case if only one service
    /// records the switch, and its offset does not lift the new service's tokens above the old service's tokens.
    ///
    /// An interrupted switch passes this check, because its offset was computed from recent tokens. A rehearsal's
    /// offset was computed for another service, or long ago.
    fn check_not_rehearsal(&self, copies: Copies, guards: &Pair<LockGuard>) -> Result<()> {
        let Some(Finding { found, .. }) = copies.warning(&self.id) else { return Ok(()) };
        let token_after_switch = copies.latest().token(guards.new.token())?;
        let token_before_switch = self.id.record(0).token(guards.old.token())?;
        if token_after_switch <= token_before_switch {
            let message = format!(
                "{found}, and its offset is too low for the current tokens; if it was a rehearsal that no client used, \
                 run {}; otherwise acquire a lock with it, which restores the other copy",
                self.id.discard_command()
            );
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        Ok(())
    }

    async fn acquire_switch_locks(&self) -> Result<Pair<LockGuard>> {
        let old_lock = self.clients.old.lock(SWITCH_LOCK).wait(SWITCH_LOCK_TIMEOUT);
        let new_lock = self.clients.new.lock(SWITCH_LOCK).wait(SWITCH_LOCK_TIMEOUT);
        let explain = |side: Side, error: Error| match error.in_context(side.role()) {
            error if error.kind() == ErrorKind::Timeout => error.followed_by("; ", "another switch is running"),
            error => error,
        };
        let old = old_lock.acquire().await.map_err(|error| explain(Side::Old, error))?;
        if let Ok(Some(holder)) = new_lock.inspect().await
            && holder.owner == old.owner().to_string()
        {
            return Err(same_service());
        }
        let new = new_lock.acquire().await.map_err(|error| explain(Side::New, error))?;
        Ok(Pair { old, new })
    }

    /// Raises the record to `to` on both services, and returns the two copies. Raising it to 0 only reads it.
    async fn raise_record(&self, to: u64) -> Result<Copies> {
        let name = &self.id.name;
        copies::read(&self.id, || self.clients.on_both(async |client| client.raise_watermark(name, to).await)).await
    }
}
