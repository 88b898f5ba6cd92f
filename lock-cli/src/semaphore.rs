//! Reads who holds and awaits the permits of a semaphore.
use std::pin::pin;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use lock_core::internal::{quoted, shell_word};
use lock_core::{ErrorKind, Holder, LockClient, Result, Semaphore};
use tokio::time::timeout;

use crate::exit::log_message;
use crate::service::Service;

const CONCURRENT_READS: usize = 32;

/// The timeout for reading the permits when they are needed only for a hint.
const HINT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the holders of the permits, sorted by slot. The service does not store the number of permits, so this either
/// lists the held slots or reads every possible slot.
pub(crate) async fn permits(service: &Service, locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    if service.has_cheap_listing() {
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

/// Reads every possible slot. Stops early at a slot that the user has no permission to read, or whose lock name is too
/// long.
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

/// Returns the clients that wait for a permit.
///
/// The first waiter holds the semaphore's gate lock, and the others queue for that lock. If the backend has no queue,
/// only the first waiter is known.
pub(crate) async fn waiters(locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    let gate = locks.lock(format!("{name}/gate"));
    let Some(mut first) = gate.inspect().await? else { return Ok(Vec::new()) };
    // Clear the token and the remaining time, since they describe the waiter's lease on the gate and not a permit.
    first.token = None;
    first.remaining = None;
    let queue = match gate.waiters().await {
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => Vec::new(),
        queue => queue?,
    };
    Ok(std::iter::once(first).chain(queue).collect())
}

/// If `name` is a semaphore with held permits, prints a hint to use one of the permits instead. `verb` is the action
/// that the hint suggests, such as "release".
pub(crate) async fn mention_permits(service: &Service, locks: &LockClient, name: &str, verb: &str) {
    let Ok(response) = timeout(HINT_TIMEOUT, permits(service, locks, name)).await else { return };
    if let Ok(permits) = response
        && let Some(first) = permits.first()
    {
        log_message(format_args!(
            "{} is a semaphore with held permits; {verb} one of them, such as {}",
            quoted(name),
            shell_word(first.name.as_str())
        ));
    }
}
