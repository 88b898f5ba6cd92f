//! The second connection that RESP2 needs for subscriptions.
use std::sync::Arc;

use futures_util::StreamExt;
use lock_core::Result;
use redis::aio::PubSubSink;
use tokio::sync::OnceCell;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::dial::Dialer;
use super::handshake::Wire;
use super::pubsub::SubscriptionChange;
use crate::error::{RequestError, classify};

/// The connection for subscriptions, which is opened on first use. Until it is dropped, it delivers its messages to the
/// channels of the main connection.
///
/// If this connection fails or is unresponsive, those channels are closed. That ends the main connection too, so both
/// connections are replaced together.
#[derive(Default)]
pub(super) struct Subscriber {
    connection: OnceCell<PubSubConnection>,
}

struct PubSubConnection {
    sink: PubSubSink,
    delivery_task: AbortHandle,
}

impl PubSubConnection {
    async fn open(dialer: &Dialer, main: &Wire) -> Result<Self> {
        let (sink, mut messages) = dialer.dial_pubsub(main).await?.split();
        let channels = Arc::clone(&main.channels);
        let task = tokio::spawn(async move {
            while let Some(message) = messages.next().await {
                channels.notify(message.get_channel_name(), message.get_payload_bytes());
            }
            channels.close();
        });
        Ok(Self { sink, delivery_task: task.abort_handle() })
    }
}

impl Subscriber {
    pub(super) async fn send(
        &self,
        dialer: &Dialer,
        main: &Wire,
        channel: &str,
        change: SubscriptionChange,
    ) -> Result<()> {
        let connection = self.connection.get_or_try_init(|| PubSubConnection::open(dialer, main)).await?;
        let mut sink = connection.sink.clone();
        let request = async {
            match change {
                SubscriptionChange::Subscribe => sink.subscribe(channel).await,
                SubscriptionChange::Unsubscribe => sink.unsubscribe(channel).await,
            }
        };
        let limit = dialer.timeouts.request();
        let error = match timeout(limit, request).await {
            Ok(Err(error)) if error.is_io_error() => classify(error),
            // The server has responded, possibly with an error, so the connection still works.
            Ok(response) => return response.map_err(classify),
            Err(_) => RequestError::Timeout(limit).into(),
        };
        // The connection has failed or is unresponsive.
        main.channels.close();
        Err(error)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.get() {
            connection.delivery_task.abort();
        }
    }
}
