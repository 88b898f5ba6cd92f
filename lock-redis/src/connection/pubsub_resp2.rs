//! The second connection that RESP2 needs for subscriptions.
use std::sync::Arc;

use futures_util::StreamExt;
use lock_core::{Error, Result};
use redis::aio::PubSubSink;
use tokio::sync::OnceCell;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::dial::Dialer;
use super::handshake::Wire;
use crate::error::{RequestError, classify};

/// Connects on first use, and delivers its messages to the channels of the main connection until it is dropped. If it
/// fails or is unresponsive, it closes those channels, so that both connections are replaced together.
#[derive(Default)]
pub(super) struct Subscriber(OnceCell<(PubSubSink, AbortHandle)>);

impl Subscriber {
    pub(super) async fn set_subscribed(&self, dialer: &Dialer, main: &Wire, channel: &str, is_on: bool) -> Result<()> {
        let open = async || {
            let (sink, mut messages) = dialer.dial_pubsub(main).await?.split();
            let channels = Arc::clone(&main.channels);
            let task = tokio::spawn(async move {
                while let Some(message) = messages.next().await {
                    channels.notify(message.get_channel_name(), message.get_payload_bytes());
                }
                channels.close();
            });
            Ok::<_, Error>((sink, task.abort_handle()))
        };
        let mut sink = self.0.get_or_try_init(open).await?.0.clone();
        let request = async { if is_on { sink.subscribe(channel).await } else { sink.unsubscribe(channel).await } };
        let limit = dialer.timeouts.request();
        let error = match timeout(limit, request).await {
            Ok(Err(error)) if error.is_io_error() => classify(error),
            Ok(result) => return result.map_err(classify),
            Err(_) => RequestError::Timeout(limit).into(),
        };
        main.channels.close();
        Err(error)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        if let Some((_, task)) = self.0.get() {
            task.abort();
        }
    }
}
