//! Reads who holds and awaits the permits of a semaphore.
use std::pin::pin;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use lock_core::internal::quoted;
use lock_core::{ErrorKind, Holder, LockClient, Result, Semaphore};
use tokio::time::timeout;

use crate::exit::say;
use crate::service::Service;

const CONCURRENT_READS: usize = 32;

/// Limits the reads for a hint.
const HINT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the holders of the permits, by slot. The service does not store the number of permits.
pub(crate) async fn permits(service: &Service, locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    if service.properties.iter().any(|scheme| scheme.has_cheap_listing) {
        match list_slots(locks, name).await {
            Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => {}
            listed => return listed,
        }
    }
    read_slots(locks, name).await
}

async fn list_slots(locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    let prefix = format!("{name}/permit/");
    let slot = |holder: &Holder| holder.name.as_str().strip_prefix(&prefix)?.parse::<u8>().ok();
    let mut permits = locks.list(&prefix).await?;
    permits.retain(|holder| slot(holder).is_some());
    permits.sort_by_key(slot);
    Ok(permits)
}

/// Reads every possible slot, or as many as the user's permissions and the length of the name allow.
async fn read_slots(locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    let semaphore = locks.semaphore(name, Semaphore::MAX_PERMITS);
    // The first slot is read alone, so that a missing permission costs one request.
    let mut permits = Vec::from_iter(semaphore.slot(0).inspect().await?);
    let reads = stream::iter(1..Semaphore::MAX_PERMITS).map(|slot| semaphore.slot(slot).inspect());
    let mut reads = pin!(reads.buffered(CONCURRENT_READS));
    while let Some(read) = reads.next().await {
        match read {
            Err(error) if matches!(error.kind(), ErrorKind::Denied | ErrorKind::InvalidName) => break,
            read => permits.extend(read?),
        }
    }
    Ok(permits)
}

/// Returns the clients that wait for a permit. Without a queue, only the first one is known: it holds the gate.
pub(crate) async fn waiters(locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    let gate = locks.lock(format!("{name}/gate"));
    let Some(mut first) = gate.inspect().await? else { return Ok(Vec::new()) };
    // These describe its lease on the gate, not a permit.
    first.token = None;
    first.remaining = None;
    let queue = match gate.waiters().await {
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => Vec::new(),
        queue => queue?,
    };
    Ok(std::iter::once(first).chain(queue).collect())
}

/// Reports it if `name` is a semaphore in use, and advises to apply the command `verb` to one of its permits.
pub(crate) async fn mention_permits(service: &Service, locks: &LockClient, name: &str, verb: &str) {
    let Ok(response) = timeout(HINT_TIMEOUT, permits(service, locks, name)).await else { return };
    if let Ok(permits) = response
        && let Some(first) = permits.first()
    {
        say(format_args!(
            "{} is a semaphore with held permits; {verb} one of them, such as {:?}",
            quoted(name),
            first.name
        ));
    }
}
