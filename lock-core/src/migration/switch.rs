//! What an operator does in a migration: read its status, and switch it.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, try_join};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::backend::MigrationBackend;
use super::offset::{MARGIN, offset_between};
use super::record::{Id, NO_SWITCH, Phase, Record};
use super::services::{ROLES, Services};
use super::single_holders::Snapshot;
use crate::{Error, ErrorKind, Holder, LockClient, LockClientBuilder, LockGuard, LockName, Mode, Result};

/// The lock that serializes switches, and whose grants show each service's current token.
const SWITCH_LOCK: &str = "lockctl/migration";
const SWITCH_LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a client may have one of its two locks before it is reported.
const PAIRING_DELAY: Duration = Duration::from_secs(1);

const CONCURRENT_COPIES: usize = 32;

/// The result of [`Migration::status`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct MigrationStatus {
    /// Which service's tokens are in use.
    pub phase: Phase,
    /// The `token_offset` for a client that uses only that service.
    pub token_offset: u64,
}

impl From<Record> for MigrationStatus {
    fn from(record: Record) -> Self {
        Self { phase: record.phase(), token_offset: record.offset }
    }
}

/// A migration between two services, with a client for each.
#[derive(Debug)]
pub struct Migration {
    /// For the old and the new service. Their tokens have no offset.
    clients: [LockClient; 2],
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
        Ok(Self { id: Id::new(kinds, token_offset)?, clients: services.map(LockClientBuilder::build) })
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
        self.raise_record(0).await.map(Into::into)
    }

    /// Returns the current holders on the old and on the new service that do not hold the lock on the other.
    ///
    /// # Errors
    ///
    /// If either service fails, or cannot list its locks.
    pub async fn single_service_holders(&self) -> Result<[Vec<Holder>; 2]> {
        let first = self.snapshot().await?;
        if first.unpaired.iter().all(Vec::is_empty) {
            return Ok(first.outsiders);
        }
        tokio::time::sleep(PAIRING_DELAY).await;
        Ok(self.snapshot().await?.into_single_holders(&first))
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
        let guards = [self.acquire_switch_lock(0).await?, self.acquire_switch_lock(1).await?];
        // A switch that one service rejects would leave clients unable to repair that copy.
        let mut record = self.raise_record(NO_SWITCH).await?;
        let [from, to] = if is_back { [1, 0] } else { [0, 1] };
        let names = if skips_copy { Vec::new() } else { self.copy_watermarks(from, to).await? };
        if (record.phase() == Phase::Switched) == is_back {
            let mut offset = offset_between(record.token(guards[from].token())?, guards[to].token())?;
            // A later migration from this service must not find an earlier one's record.
            while names.iter().chain([&self.id.name]).any(|name| Id::began_with(name, offset)) {
                offset += MARGIN;
            }
            for guard in &guards {
                guard.confirm().await?;
            }
            record = Record { switches: record.switches + 1, offset };
        }
        if record.switches > 0 {
            record = self.raise_record(record.watermark()).await?;
        }
        Ok(record.into())
    }

    /// Closes both clients.
    pub async fn close(&self, timeout: Duration) {
        join(self.clients[0].close(timeout), self.clients[1].close(timeout)).await;
    }

    async fn snapshot(&self) -> Result<Snapshot> {
        let holders = self.on_both(async |client| {
            let mut holders = Vec::new();
            for first in client.list("").await?.into_iter().filter(|holder| holder.name.as_str() != SWITCH_LOCK) {
                match first.mode {
                    Mode::Exclusive => holders.push(first),
                    Mode::Shared => holders.extend(client.lock(first.name).holders().await?),
                }
            }
            Ok(holders)
        });
        Ok(Snapshot::new(holders.await?, &self.id))
    }

    async fn acquire_switch_lock(&self, side: usize) -> Result<LockGuard> {
        let guard = self.clients[side].lock(SWITCH_LOCK).wait(SWITCH_LOCK_TIMEOUT).acquire().await;
        guard.map_err(|error| match error.kind() {
            ErrorKind::Timeout => error.followed_by("; ", "another switch is running, or both URLs name one service"),
            _ => error.in_context(ROLES[side]),
        })
    }

    /// Returns the names of the watermarks that were copied.
    async fn copy_watermarks(&self, from: usize, to: usize) -> Result<Vec<LockName>> {
        let list =
            self.clients[from].collect_pages(async |backend, after| backend.list_watermarks(after.as_ref()).await);
        let names = list.await.map_err(|error| error.in_context(ROLES[from]))?;
        let raise = async |side: usize, name: &LockName, to| {
            let raised = self.clients[side].lock(name.clone()).raise_watermark(to).await;
            raised
                .map_err(|error| error.in_context(format_args!("cannot copy the watermark {name:?}: {}", ROLES[side])))
        };
        let copies =
            stream::iter(&names).map(async |name| raise(to, name, raise(from, name, 0).await?).await.map(drop));
        copies.buffer_unordered(CONCURRENT_COPIES).try_collect::<()>().await?;
        Ok(names)
    }

    async fn raise_record(&self, to: u64) -> Result<Record> {
        let [old, new] =
            self.on_both(async |client| client.lock(self.id.name.clone()).raise_watermark(to).await).await?;
        Ok(self.id.record(old.max(new)))
    }

    async fn on_both<T>(&self, request: impl AsyncFn(&LockClient) -> Result<T>) -> Result<[T; 2]> {
        let on = async |side: usize| request(&self.clients[side]).await.map_err(|error| error.in_context(ROLES[side]));
        try_join(on(0), on(1)).await.map(Into::into)
    }
}
