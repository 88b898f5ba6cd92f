//! Decides how long to wait for the responses to a broadcast, so that a slow server does not delay every call.
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use lock_core::Result;
use lock_core::internal::CallScope;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use crate::majority::majority;

/// How long to wait for the remaining servers once a majority has responded. A server that takes longer counts as slow,
/// and later calls do not wait for it until it has responded again.
const SLOW_SERVER_TIMEOUT: Duration = Duration::from_millis(500);

/// One server's result, or `None` if it has not responded.
pub(crate) type Response<T> = Option<Result<T>>;

pub(crate) fn successes<T>(responses: &[Response<T>]) -> impl Iterator<Item = &T> + Clone {
    responses.iter().flatten().filter_map(|result| result.as_ref().ok())
}

pub(crate) fn into_successes<T>(responses: Vec<Response<T>>) -> impl Iterator<Item = T> {
    responses.into_iter().flatten().filter_map(Result::ok)
}

/// The `is_usable` of a caller that can work with the responses of any majority.
pub(crate) fn always_usable<T>(_: &[Response<T>]) -> bool {
    true
}

/// The `is_usable` of a caller that needs the responses of all servers.
pub(crate) fn never_usable<T>(_: &[Response<T>]) -> bool {
    false
}

/// Calls `send` with the index of each server, and collects the responses until one of these happens:
///
/// - `is_enough` returns true, which means that further responses would not change the result.
/// - A majority has responded, and all other servers are known to be slow.
/// - `timeout` expires.
///
/// `is_usable` returns whether the caller can work with the responses so far. Once a majority has responded and
/// `is_usable` returns true, the wait for the other servers is shortened to at most [`SLOW_SERVER_TIMEOUT`].
pub(super) async fn collect<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
    send: impl Fn(usize) -> F,
    is_slow: &[Arc<AtomicBool>],
    background: &TaskTracker,
    timeout: Duration,
    is_enough: impl Fn(&[Response<T>]) -> bool,
    is_usable: impl Fn(&[Response<T>]) -> bool,
) -> Vec<Response<T>> {
    let requests = is_slow.iter().cloned().enumerate().map(|(index, is_slow)| {
        send(index).inspect_ok(move |_| is_slow.store(false, Ordering::Relaxed)).map(move |result| (index, result))
    });
    let mut in_flight = InFlight { requests: requests.collect(), background };
    let mut responses: Vec<Response<T>> = is_slow.iter().map(|_| None).collect();
    let mut timer = pin!(sleep(timeout));

    while !is_enough(&responses) {
        let has_majority = successes(&responses).count() >= majority(responses.len());
        let has_result = has_majority && is_usable(&responses);
        if has_result {
            let deadline = timer.deadline().min(Instant::now() + SLOW_SERVER_TIMEOUT);
            timer.as_mut().reset(deadline);
        }
        if has_majority && flags_of_pending(is_slow, &responses).all(|flag| flag.load(Ordering::Relaxed)) {
            break;
        }
        tokio::select! {
            biased;
            next = in_flight.requests.next() => match next {
                Some((index, result)) => responses[index] = Some(result),
                None => break,
            },
            () = &mut timer => {
                // One call to a server may consist of several requests, and each of them gets the whole timeout. So the
                // timeout counts from the last reported progress.
                if !has_result && let Some(idle) = CallScope::idle_time() && idle < timeout {
                    timer.as_mut().reset(Instant::now() + (timeout - idle));
                    continue;
                }
                for flag in flags_of_pending(is_slow, &responses) {
                    flag.store(true, Ordering::Relaxed);
                }
                break;
            }
        }
    }
    responses
}

/// Returns the `is_slow` flags of the servers that have not responded.
fn flags_of_pending<'a, T>(
    is_slow: &'a [Arc<AtomicBool>],
    responses: &[Response<T>],
) -> impl Iterator<Item = &'a Arc<AtomicBool>> {
    is_slow.iter().zip(responses).filter(|(_, response)| response.is_none()).map(|(flag, _)| flag)
}

/// The requests of one broadcast. When this value is dropped, the unfinished requests continue in the background, even
/// if the caller was cancelled.
struct InFlight<'a, F: Future<Output: Send> + Send + 'static> {
    requests: FuturesUnordered<F>,
    background: &'a TaskTracker,
}

impl<F: Future<Output: Send> + Send + 'static> Drop for InFlight<'_, F> {
    fn drop(&mut self) {
        let mut unfinished = std::mem::take(&mut self.requests);
        if !unfinished.is_empty()
            && let Ok(runtime) = Handle::try_current()
        {
            self.background.spawn_on(async move { while unfinished.next().await.is_some() {} }, &runtime);
        }
    }
}
