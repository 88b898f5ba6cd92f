//! Compares a configuration with the records of other migrations, and discards such a record.
//!
//! A switch copies all records to its target, and the next migration begins with the offset at which the previous one
//! ended. So the offsets link a service's records into chains, and the end of a chain shows where the locks are now.
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::timeout;

use super::pair::Side;
use super::record::{Id, Phase, Record};
use crate::base::shell_word;
use crate::{Error, ErrorKind, Finding, LockClient, LockName, Result};

/// The timeout for reading the records. That can take long on Redis, where listing them scans the whole database.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The migrations that a service has records of.
pub(super) struct History {
    records: Vec<(Id, Record)>,
}

impl History {
    /// Reads the records of all migrations from the client's service. A failure is returned as a finding that is only a
    /// note, since a client works without the permission to list.
    #[allow(clippy::result_large_err, reason = "it is returned once, after a request")]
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
        match timeout(LIST_TIMEOUT, read).await {
            Ok(result) => {
                let records = result.map_err(|error| unknown(error.to_string()))?;
                Ok(Self { records })
            }
            Err(_) => Err(unknown(format!("listing their records takes over {LIST_TIMEOUT:?}"))),
        }
    }

    /// Returns the migration that began with this offset and has been switched, if any.
    fn successor(&self, token_offset: u64) -> Option<&Id> {
        let switched = self.records.iter().filter(|(_, record)| record.switches > 0);
        switched.map(|(id, _)| id).find(|id| id.token_offset == token_offset)
    }

    /// Returns the migrations that have no successor.
    fn chain_ends(&self) -> impl DoubleEndedIterator<Item = &(Id, Record)> + Clone {
        self.records.iter().filter(|(_, record)| self.successor(record.offset).is_none())
    }

    /// Warns if another migration has continued from the `record` of this one.
    pub(super) fn check_superseded(&self, record: Record) -> Option<Finding> {
        let successor = self.successor(record.offset)?;
        Some(Finding::warning(
            "migration",
            format!("the later migration {} has replaced this one", successor.name),
            "this configuration's fencing tokens are below those in use",
            "use the configuration of that migration, or the one that its switch printed",
        ))
    }

    /// Checks a client that uses only this service, with this `token_offset`. Warns if its tokens would not continue
    /// from those of the recorded migrations. `kind` is the kind of the service, such as `redis`.
    pub(super) fn check_offset(&self, kind: &str, token_offset: u64) -> Option<Finding> {
        // Whether that migration has moved the locks from this kind of service to another kind.
        let has_left = |id: &Id, record: Record| {
            let kinds = id.kinds();
            let active = record.active();
            kind == kinds[active.other()] && kind != kinds[active]
        };
        let mut switched = self.chain_ends().filter(|(_, record)| record.switches > 0);
        if switched.clone().any(|(id, record)| record.offset == token_offset && !has_left(id, *record)) {
            return None;
        }
        let (id, record) = switched.next_back()?;
        let service = record.active().role();
        let active_kind = id.kinds()[record.active()];
        Some(Finding::warning(
            "migration",
            format!(
                "the record {} says that clients use the {service} ({active_kind}) with token_offset {}, but this \
                 configuration has {kind} and token_offset {token_offset}",
                id.name, record.offset
            ),
            "its fencing tokens do not continue those in use, and on another service it excludes no other client",
            format!(
                "use the url and the token_offset that `lockctl migrate switch` printed; if no client ever used that \
                 switch, run {}",
                id.discard_command()
            ),
        ))
    }

    /// Warns if both services have the record of a migration in the opposite direction of `own`. `other` is the history
    /// of the other service.
    pub(super) fn check_direction(&self, other: &Self, own: &Id) -> Option<Finding> {
        let own_kinds = own.kinds();
        let (id, record) = self.chain_ends().find(|(id, record)| {
            let kinds = id.kinds();
            let has_swapped_kinds = kinds.old == own_kinds.new && kinds.new == own_kinds.old;
            // If both services are of one kind, the kinds do not show the direction. The only evidence is then the
            // offset, which shows whether `own` begins where the recorded migration ended.
            let begins_at_its_end = record.phase() == Phase::Switched && record.offset == own.token_offset;
            let is_opposite = has_swapped_kinds && (own_kinds.old != own_kinds.new || begins_at_its_end);
            is_opposite && other.records.iter().any(|(other_id, _)| other_id.name == id.name)
        })?;
        let remedy = if record.switches == 0 {
            format!("give all clients one order; if that migration was a mistake, run {}", id.discard_command())
        } else {
            format!(
                "to undo that migration, keep its configuration and run `lockctl migrate switch --back`; if no client \
                 has that configuration any more, run `lockctl migrate discard {} --url URL` with the URL in \
                 migrate_to",
                shell_word(id.name.as_str())
            )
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
    match History::read(client).await {
        Ok(history) => history.check_offset(kind, token_offset),
        Err(note) => Some(note),
    }
}

/// Deletes the record `name` from the services of a configuration, and returns whether any of them had it.
///
/// # Errors
///
/// [`InvalidConfig`](ErrorKind::InvalidConfig) if the recorded switch appears to be in use, because both services
/// record it, or because the configuration has the switch's `token_offset`.
///
/// The deletion may not last: a client that has already followed the deleted copy restores it from the client's other
/// service.
pub async fn discard(clients: &[LockClient], token_offset: u64, name: &LockName) -> Result<bool> {
    let Some(id) = Id::parse(name) else {
        let message = format!("invalid record {name:?}: expected a name such as lockctl/migration/redis-etcd/0");
        return Err(Error::new(ErrorKind::InvalidName, message));
    };
    // An error names its service only if the configuration has two.
    let named = |position: usize, error: Error| {
        if clients.len() > 1 { error.in_context(Side::BOTH[position].role()) } else { error }
    };
    let mut watermarks = Vec::new();
    for (position, client) in clients.iter().enumerate() {
        watermarks.push(client.raise_watermark(name, 0).await.map_err(|error| named(position, error))?);
    }
    let switched = watermarks.iter().map(|watermark| id.record(*watermark)).filter(|record| record.switches > 0);
    let switched = Vec::from_iter(switched);
    if switched.len() > 1 {
        return Err(switch_in_use("both services have", name));
    }
    if switched.iter().any(|record| record.offset == token_offset) {
        return Err(switch_in_use("this configuration has the token_offset of", name));
    }
    for (position, client) in clients.iter().enumerate() {
        client.clear_watermark(name).await.map_err(|error| named(position, error))?;
    }
    Ok(watermarks.iter().any(|watermark| *watermark > 0))
}

fn switch_in_use(evidence: &str, name: &LockName) -> Error {
    let message = format!(
        "{evidence} the switch in {name:?}, so its fencing tokens may be in use; to undo it, run `lockctl migrate \
         switch --back`"
    );
    Error::new(ErrorKind::InvalidConfig, message)
}
