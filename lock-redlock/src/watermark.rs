//! Stores each watermark on every server. Its value is the highest one that a server reports.
use std::sync::Arc;

use lock_core::{Error, ErrorKind, LockName, Result};

use crate::RedlockBackend;
use crate::answers::Answered;
use crate::instance::Instance;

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

/// Needs every server, since one remaining copy would restore the watermark.
pub(crate) async fn clear<I: Instance>(redlock: &RedlockBackend<I>, name: &LockName) -> Result<()> {
    let responses =
        redlock.ask(|member| Arc::clone(&member.instance).clear_watermark(name.clone()), is_complete, |_| false).await;
    for (member, response) in redlock.members().zip(responses) {
        let silent = || Err(Error::new(ErrorKind::Unavailable, format!("{}: no response", member.instance)));
        let response = response.unwrap_or_else(silent);
        response.map_err(|error| error.with_possible_effect().in_context("deleting a watermark needs all servers"))?;
    }
    Ok(())
}

fn is_complete<T>(responses: &[Answered<T>]) -> bool {
    responses.iter().all(Option::is_some)
}
