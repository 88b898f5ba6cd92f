//! The second connection that RESP2 needs for subscriptions.
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use lock_core::Result;
use redis::aio::{PubSub, PubSubSink};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::connection::pubsub::Subscriptions;
use crate::error::{Unanswered, classify};

/// A connection that delivers its messages to the subscriptions of another one, until this is dropped.
pub(crate) struct Subscriber {
    sink: PubSubSink,
    subscriptions: Arc<Subscriptions>,
    task: AbortHandle,
}

impl Subscriber {
    /// When `pubsub` breaks or is unresponsive, `subscriptions` end, so that both connections are replaced together.
    pub(crate) fn new(pubsub: PubSub, subscriptions: &Arc<Subscriptions>) -> Self {
        let (sink, mut messages) = pubsub.split();
        let receiver = Arc::clone(subscriptions);
        let task = tokio::spawn(async move {
            while let Some(message) = messages.next().await {
                receiver.notify(message.get_channel_name(), message.get_payload_bytes());
            }
            receiver.end();
        });
        Self { sink, subscriptions: Arc::clone(subscriptions), task: task.abort_handle() }
    }

    pub(crate) async fn set_subscribed(&self, channel: &str, is_subscribed: bool, limit: Duration) -> Result<()> {
        let mut sink = self.sink.clone();
        let request =
            async { if is_subscribed { sink.subscribe(channel).await } else { sink.unsubscribe(channel).await } };
        let error = match timeout(limit, request).await {
            Ok(Err(error)) if error.is_io_error() => classify(error),
            Ok(result) => return result.map_err(classify),
            Err(_) => Unanswered::Timeout(limit).into(),
        };
        self.subscriptions.end();
        Err(error)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.task.abort();
    }
}
