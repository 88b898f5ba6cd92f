//! Reads who holds and awaits the permits of a semaphore.
use futures_util::{StreamExt, TryStreamExt, stream};
use lock_core::internal::quoted;
use lock_core::{ErrorKind, Holder, LockClient, Result, Semaphore};

use crate::exit::say;

const CONCURRENT_READS: usize = 32;

/// Returns the holders of the permits, by slot.
///
/// The service does not store the number of permits, so this reads every possible slot. Unlike a listing, which scans a
/// whole Redis database, that takes a fixed number of requests.
pub(crate) async fn permits(locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    let semaphore = locks.semaphore(name, Semaphore::MAX_PERMITS);
    // The longest name comes first and alone, so that an invalid name or a missing permission costs one request.
    let last = semaphore.slot(Semaphore::MAX_PERMITS - 1).inspect().await?;
    let reads = stream::iter(0..Semaphore::MAX_PERMITS - 1).map(|slot| semaphore.slot(slot).inspect());
    let slots: Vec<_> = reads.buffered(CONCURRENT_READS).try_collect().await?;
    Ok(slots.into_iter().chain([last]).flatten().collect())
}

/// Returns the clients that wait for a permit. Without a queue, only the first one is known: it holds the gate.
pub(crate) async fn waiters(locks: &LockClient, name: &str) -> Result<Vec<Holder>> {
    let gate = locks.lock(format!("{name}/gate"));
    let Some(mut first) = gate.inspect().await? else { return Ok(Vec::new()) };
    (first.token, first.remaining) = (None, None);
    let queue = match gate.waiters().await {
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => Vec::new(),
        queue => queue?,
    };
    Ok(std::iter::once(first).chain(queue).collect())
}

/// Tells a user who has named a free lock that a semaphore of that name is in use. `advice` gets the name of a permit.
pub(crate) async fn mention_permits(locks: &LockClient, name: &str, advice: impl FnOnce(String) -> String) {
    // This is only a hint, and the command reports its own errors.
    if let Some(permit) = permits(locks, name).await.unwrap_or_default().first() {
        say(format_args!(
            "{} is a semaphore with held permits; {}",
            quoted(name),
            advice(quoted(permit.name.as_str()))
        ));
    }
}
