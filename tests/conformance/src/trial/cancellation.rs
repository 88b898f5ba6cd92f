//! Cancels a call at a chosen await point.
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// Polls `call` at most `polls` times, waiting for a wake-up between polls, and then drops it. Returns the output of
/// `call`, or `None` if it had not completed by then.
pub(crate) async fn cancel_after_polls<T>(polls: usize, call: impl Future<Output = T>) -> Option<T> {
    let mut call = pin!(call);
    let mut remaining = polls;
    poll_fn(|context| {
        if remaining == 0 {
            return Poll::Ready(None);
        }
        remaining -= 1;
        match call.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending if remaining == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}
