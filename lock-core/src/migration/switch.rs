//! What an operator does in a migration: read its status, and switch it.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::backend::MigrationBackend;
use super::clients::Clients;
use super::copies::{self, Copies};
use super::history::{History, discard};
use super::offset::{MARGIN, offset_between};
use super::outsiders::{self, Outsiders};
use super::preflight::same_service;
use super::record::{Id, NO_SWITCH, Phase, Record};
use super::services::{ROLES, Services};
use crate::backend::is_in_namespace;
use crate::{Error, ErrorKind, Finding, LockClientBuilder, LockGuard, LockName, Result};

/// The lock that serializes switches, and whose grants show each service's current token.
const SWITCH_LOCK: &str = "lockctl/migration";
const SWITCH_LOCK_TIMEOUT: Duration = Duration::from_secs(10);

const CONCURRENT_COPIES: usize = 32;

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
    /// Set if the configuration does not continue the recorded tokens. A switch would not do so either.
    pub tokens: Option<Finding>,
    /// A warning about the order of the URLs, or a note if the records could not be read.
    pub other: Option<Finding>,
}

impl HistoryFindings {
    /// Returns both.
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
    /// and `token_offset` is the old one's. All clients of a migration must use the same values.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](ErrorKind::InvalidConfig) unless both backends have watermarks.
    pub fn builder(services: [LockClientBuilder; 2], kinds: &str, token_offset: u64) -> Result<LockClientBuilder> {
        let id = Id::new(kinds, token_offset)?;
        if let Some(side) = services.iter().position(|service| !service.capabilities().has_watermarks) {
            let message = format!("migrate_to needs watermarks, which the {}'s backend lacks", ROLES[side]);
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let [old, new] = services;
        Ok(old.combine(new, |old, new| Arc::new(MigrationBackend(Services::new(old, new, id)))))
    }

    /// Opens the migration for its operator. The arguments are those of [`builder`](Self::builder).
    ///
    /// # Errors
    ///
    /// [`InvalidName`](ErrorKind::InvalidName) if `kinds` cannot be part of a name.
    pub fn new(services: [LockClientBuilder; 2], kinds: &str, token_offset: u64) -> Result<Self> {
        let clients = Clients(services.map(|service| service.without_takeover_delay().build()));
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
        let (old, new) = match join(History::read(&self.clients.0[0]), History::read(&self.clients.0[1])).await {
            (Ok(old), Ok(new)) => (old, new),
            (Err(note), _) | (_, Err(note)) => return HistoryFindings { tokens: None, other: Some(note) },
        };
        match self.raise_record(0).await.map(Copies::latest) {
            // The switch has continued the earlier migrations, and copied their records to the new service.
            Ok(record) if record.switches > 0 => {
                let tokens = old.check_superseded(record).or_else(|| new.check_superseded(record));
                HistoryFindings { tokens, other: None }
            }
            _ => HistoryFindings {
                tokens: old.check_offset(self.id.kinds()[0], self.id.token_offset),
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
        discard(&self.clients.0, self.id.token_offset, record).await
    }

    /// Returns the clients that hold or wait for a lock on only one service.
    ///
    /// # Errors
    ///
    /// If either service fails, or cannot list its locks.
    pub async fn outsiders(&self) -> Result<Outsiders> {
        outsiders::find(&self.clients, &self.id).await
    }

    /// Makes clients use the new service's tokens, or the old one's again if `is_back`. If they already do, this only
    /// completes an interrupted switch. It first copies the watermarks to that service, unless `skips_copy`.
    ///
    /// The caller has to ensure that no client uses only one service.
    ///
    /// # Errors
    ///
    /// If either service fails, or no offset is possible. The switch may have taken effect.
    pub async fn switch(&self, is_back: bool, skips_copy: bool) -> Result<MigrationStatus> {
        let guards = self.acquire_switch_locks().await?;
        // A switch that one service rejects would leave clients unable to repair that copy.
        let copies = self.raise_record(NO_SWITCH).await?;
        let mut record = copies.latest();
        // An interrupted switch has a fresh offset. That of a rehearsal was computed for another service, or long ago.
        if let Some(Finding { found, .. }) = copies.warning(&self.id).filter(|_| record.switches == 1 && !is_back)
            && record.token(guards[1].token())? <= self.id.record(0).token(guards[0].token())?
        {
            let message = format!(
                "{found}, and its offset is too low for the current tokens; if it was a rehearsal that no client used, \
                 run {}; otherwise acquire a lock with it, which restores the other copy",
                self.id.discard_command()
            );
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let [from, to] = if is_back { [1, 0] } else { [0, 1] };
        let names = if skips_copy { Vec::new() } else { self.copy_watermarks(from, to).await? };
        if (record.phase() == Phase::Switched) == is_back {
            let mut offset = offset_between(record.token(guards[from].token())?, guards[to].token())?;
            // A later migration from this service must not find an earlier one's record.
            let ids = names.iter().filter_map(Id::parse).chain([self.id.clone()]);
            let used = Vec::from_iter(ids.map(|id| id.token_offset));
            while used.contains(&offset) {
                offset += MARGIN;
            }
            for guard in &guards {
                guard.confirm().await?;
            }
            record = Record { switches: record.switches + 1, offset };
        }
        if record.switches > 0 {
            record = self.raise_record(record.watermark()).await?.latest();
        }
        Ok(record.into())
    }

    /// Closes both clients.
    pub async fn close(&self, timeout: Duration) {
        join(self.clients.0[0].close(timeout), self.clients.0[1].close(timeout)).await;
    }

    async fn acquire_switch_locks(&self) -> Result<[LockGuard; 2]> {
        let [old, new] = self.clients.0.each_ref().map(|client| client.lock(SWITCH_LOCK).wait(SWITCH_LOCK_TIMEOUT));
        let explain = |side: usize, error: Error| match error.in_context(ROLES[side]) {
            error if error.kind() == ErrorKind::Timeout => error.followed_by("; ", "another switch is running"),
            error => error,
        };
        let old = old.acquire().await.map_err(|error| explain(0, error))?;
        if new.inspect().await.is_ok_and(|seen| seen.is_some_and(|seen| seen.owner == old.owner().to_string())) {
            return Err(same_service());
        }
        Ok([old, new.acquire().await.map_err(|error| explain(1, error))?])
    }

    /// Returns the names of the watermarks that were copied.
    async fn copy_watermarks(&self, from: usize, to: usize) -> Result<Vec<LockName>> {
        let mut names = self.clients.0[from].list_watermarks().await.map_err(|error| error.in_context(ROLES[from]))?;
        // Each namespace has its own migration.
        names.retain(|name| !is_in_namespace(name));
        let raise = async |side: usize, name: &LockName, to| {
            let raised = self.clients.0[side].raise_watermark(name, to).await;
            raised
                .map_err(|error| error.in_context(format_args!("cannot copy the watermark {name:?}: {}", ROLES[side])))
        };
        let copies =
            stream::iter(&names).map(async |name| raise(to, name, raise(from, name, 0).await?).await.map(drop));
        copies.buffer_unordered(CONCURRENT_COPIES).try_collect::<()>().await?;
        Ok(names)
    }

    async fn raise_record(&self, to: u64) -> Result<Copies> {
        let name = &self.id.name;
        copies::read(&self.id, || self.clients.on_both(async |client| client.raise_watermark(name, to).await)).await
    }
}
