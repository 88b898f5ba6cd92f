//! Stores each watermark on every server. Its value is the highest one that a server reports.
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use lock_core::internal::names_after;
use lock_core::{Error, ErrorKind, LockName, Page, Result};
use tokio::time::sleep;

use crate::RedlockBackend;
use crate::broadcast::responses::Answered;
use crate::instance::Instance;

/// How long a deletion waits for concurrent reads to write their value back, before it checks its result.
const WRITE_BACK_TIME: Duration = Duration::from_millis(100);

const MAX_DELETIONS: usize = 5;

pub(crate) async fn raise<I: Instance>(redlock: &RedlockBackend<I>, name: &LockName, to: u64) -> Result<u64> {
    let values = raise_everywhere(redlock, name, to).await?;
    let highest = values.iter().copied().fold(to, u64::max);
    // A value may be returned only once a majority has it. This also repairs a server that has restarted empty.
    if values.iter().any(|value| *value < highest) {
        raise_everywhere(redlock, name, highest).await?;
    }
    Ok(highest)
}

/// Returns the values of at least a majority. It briefly waits for the rest, since one of them may have the only copy.
async fn raise_everywhere<I: Instance>(redlock: &RedlockBackend<I>, name: &LockName, to: u64) -> Result<Vec<u64>> {
    let responses = redlock
        .ask(|member| Arc::clone(&member.instance).raise_watermark(name.clone(), to), is_complete, |_| true)
        .await;
    redlock.silent(&responses).map_err(Error::with_possible_effect)?;
    Ok(responses.into_iter().flatten().flatten().collect())
}

/// Deletes a watermark until no server has it, since a concurrent read restores it from any remaining copy.
pub(crate) async fn clear<I: Instance>(redlock: &RedlockBackend<I>, name: &LockName) -> Result<()> {
    let exists = |instance: Arc<I>| {
        instance.raise_watermark(name.clone(), 0).map(|read| match read {
            // The value may be invalid.
            Err(error) if error.kind() == ErrorKind::Denied => Ok(true),
            read => read.map(|value| value > 0),
        })
    };
    let mut context = "the watermark was not deleted, because that needs all servers";
    for _ in 0..MAX_DELETIONS {
        if !on_all_servers(redlock, exists).await.map_err(|error| error.in_context(context))?.contains(&true) {
            return Ok(());
        }
        context = "the watermark may be deleted on only some servers";
        let deleted = on_all_servers(redlock, |instance| instance.clear_watermark(name.clone())).await;
        deleted.map_err(|error| error.in_context(context))?;
        sleep(WRITE_BACK_TIME).await;
    }
    Err(Error::new(ErrorKind::Unavailable, "the watermark was deleted, but other clients keep restoring it"))
}

/// Waits for every server that responds, since one of them may have the only copy of a watermark.
pub(crate) async fn list<I: Instance>(redlock: &RedlockBackend<I>, after: Option<&LockName>) -> Result<Page<LockName>> {
    let scans =
        join_all(redlock.members().map(|member| Arc::clone(&member.instance).list_watermarks().map(Some))).await;
    redlock.silent(&scans)?;
    Ok(names_after(scans.into_iter().flatten().flatten().flatten(), after))
}

async fn on_all_servers<I: Instance, T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
    redlock: &RedlockBackend<I>,
    request: impl Fn(Arc<I>) -> F,
) -> Result<Vec<T>> {
    let responses = redlock.ask(|member| request(Arc::clone(&member.instance)), is_complete, |_| false).await;
    let results = redlock.members().zip(responses).map(|(member, response)| {
        response.unwrap_or_else(|| Err(Error::new(ErrorKind::Unavailable, format!("{}: no response", member.instance))))
    });
    results.collect::<Result<_>>().map_err(Error::with_possible_effect)
}

fn is_complete<T>(responses: &[Answered<T>]) -> bool {
    responses.iter().all(Option::is_some)
}
