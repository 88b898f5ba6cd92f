use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

/// Returns the value of the first attempt that succeeds, and cancels the other attempts. Each attempt starts `delay`
/// after the previous one, or as soon as a running attempt fails.
///
/// # Errors
///
/// The errors of all attempts, in the order in which they failed.
pub async fn first_success<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    delay: Duration,
) -> Result<T, Vec<E>> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        if let Some(attempt) = waiting.next() {
            running.push(attempt);
        }
        let until_next_start = if waiting.len() > 0 { delay } else { Duration::MAX };
        let Ok(finished) = timeout(until_next_start, running.next()).await else { continue };
        match finished {
            Some(Ok(value)) => return Ok(value),
            Some(Err(error)) => errors.push(error),
            None => return Err(errors),
        }
    }
}
