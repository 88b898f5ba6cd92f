//! Compares a configuration with the records of other migrations, and discards such a record.
//!
//! A switch copies all records to its target, and the next migration begins with the offset of the last one. So a
//! service's records form chains, and the end of a chain says where the locks are now.
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::timeout;

use super::record::{Id, Phase, Record};
use super::services::ROLES;
use crate::{Error, ErrorKind, Finding, LockClient, LockName, Result};

/// On Redis, listing the records scans the whole database.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The migrations that a service has records of, except those from whose result another one has switched.
pub(super) struct History(Vec<(Id, Record)>);

impl History {
    /// The error is a note, since a client needs no permission to list.
    pub(super) async fn read(client: &LockClient) -> Result<Self, Finding> {
        let read = async {
            let ids = client.list_watermarks().await?.into_iter().filter_map(|name| Id::parse(&name));
            try_join_all(ids.map(async |id| {
                let record = id.record(client.raise_watermark(&id.name, 0).await?);
                Ok::<_, Error>((id, record))
            }))
            .await
        };
        let unknown = |cause| Finding::note("migration", format!("earlier migrations were not checked: {cause}"), "");
        let records = timeout(LIST_TIMEOUT, read).await;
        let records = records.map_err(|_| unknown(format!("listing their records takes over {LIST_TIMEOUT:?}")))?;
        let mut records = records.map_err(|error| unknown(error.to_string()))?;
        let switched = records.iter().filter(|(_, record)| record.switches > 0);
        let continued = Vec::from_iter(switched.map(|(id, _)| id.token_offset));
        records.retain(|(_, record)| !continued.contains(&record.offset));
        Ok(Self(records))
    }

    /// Warns if a client that uses only this service, which is of this `kind`, would not continue the recorded tokens.
    pub(super) fn check_offset(&self, kind: &str, token_offset: u64) -> Option<Finding> {
        let has_left = |id: &Id, record: Record| {
            let [active, other] = record.active_first(id.kinds());
            kind == other && kind != active
        };
        let mut switched = self.0.iter().filter(|(_, record)| record.switches > 0);
        if switched.clone().any(|(id, record)| record.offset == token_offset && !has_left(id, *record)) {
            return None;
        }
        let (id, record) = switched.next_back()?;
        let [service, _] = record.active_first(ROLES);
        let [active, _] = record.active_first(id.kinds());
        Some(Finding::warning(
            "migration",
            format!(
                "the record {} says that clients use the {service} ({active}) with token_offset {}, but this \
                 configuration has {kind} and token_offset {token_offset}",
                id.name, record.offset
            ),
            "its fencing tokens do not continue those in use, and on another service it excludes no other client",
            format!(
                "use the configuration that `lockctl migrate switch` printed; if no client ever used that switch, run \
                 `lockctl migrate discard {}`",
                id.name
            ),
        ))
    }

    /// Warns if both services have the record of a migration in the opposite direction of `own`.
    pub(super) fn check_direction(&self, other: &Self, own: &Id) -> Option<Finding> {
        let [old, new] = own.kinds();
        let (id, record) = self.0.iter().find(|(id, record)| {
            // Between services of one kind, only the offset shows that this migration begins where that one ended.
            let is_opposite = old != new || (record.phase() == Phase::Switched && record.offset == own.token_offset);
            id.kinds() == [new, old] && is_opposite && other.0.iter().any(|(other, _)| other.name == id.name)
        })?;
        let remedy = if record.switches == 0 {
            format!(
                "give all clients one order; if that migration was a mistake, run `lockctl migrate discard {}`",
                id.name
            )
        } else {
            "to undo that migration, keep its configuration and run `lockctl migrate switch --back`; swap the URLs \
             only once no client has its migrate_to"
                .to_owned()
        };
        Some(Finding::warning(
            "migration",
            format!(
                "url and migrate_to are swapped with respect to the migration {}, which is {}",
                id.name,
                record.phase()
            ),
            "clients of the two configurations acquire the locks in opposite orders, and block each other",
            remedy,
        ))
    }
}

/// Checks a configuration without `migrate_to` against the records on its service, which is of this `kind`.
pub async fn check_history(client: &LockClient, kind: &str, token_offset: u64) -> Option<Finding> {
    if !client.capabilities().has_watermarks {
        return None;
    }
    History::read(client).await.map_or_else(Some, |history| history.check_offset(kind, token_offset))
}

/// Deletes the record `name` from the services of these clients, and returns whether one had it.
///
/// # Errors
///
/// [`InvalidConfig`](ErrorKind::InvalidConfig) if two of them record a switch. While one does, a client that has
/// followed it has copied it to its other service, and restores it from there.
pub async fn discard(clients: &[LockClient], name: &LockName) -> Result<bool> {
    let Some(id) = Id::parse(name) else {
        let message = format!("invalid record {name:?}: expected a name such as lockctl/migration/redis-etcd/0");
        return Err(Error::new(ErrorKind::InvalidName, message));
    };
    let watermarks = try_join_all(clients.iter().map(|client| client.raise_watermark(name, 0))).await?;
    if watermarks.iter().filter(|watermark| id.record(**watermark).switches > 0).count() > 1 {
        let message = format!(
            "both services have the switch of {name:?}, so its fencing tokens may be in use; to undo it, run `lockctl \
             migrate switch --back`"
        );
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    try_join_all(clients.iter().map(|client| client.clear_watermark(name))).await?;
    Ok(watermarks.iter().any(|watermark| *watermark > 0))
}
