//! Subscribes to a channel while it has listeners, and for a short time afterwards.
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::Result;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::Connection;
use super::pubsub::{LingeringChannel, Received};
use crate::error::RequestError;

/// How long a channel stays subscribed without listeners. A waiter for a busy lock soon listens again, and can then
/// reuse the subscription.
const LINGER: Duration = Duration::from_secs(1);

/// Used instead of [`LINGER`] if listeners leave many channels at the same time. The longer wait lets the client
/// release the corresponding locks before it unsubscribes. The connection might also close during the wait, which makes
/// unsubscribing unnecessary.
const BULK_LINGER: Duration = Duration::from_secs(5);

/// The maximum number of `UNSUBSCRIBE` requests in flight. It is limited because other requests on the connection wait
/// behind them.
const SWEEP_SIZE: usize = 256;

/// A listener on a channel.
pub(crate) struct Subscription {
    messages: watch::Receiver<Received>,
    /// This field is dropped after `messages`, so the subscription no longer counts as a listener when the cleanup
    /// runs.
    _cleanup: UnsubscribeOnDrop,
}

struct UnsubscribeOnDrop {
    channel: String,
    connection: Weak<Connection>,
}

impl Subscription {
    /// Listens on a channel. All messages that are published from then on are received.
    pub(crate) async fn new(connection: &Arc<Connection>, name: &str) -> Result<Self> {
        let (channel, messages) = connection.channels().listen(name).ok_or(RequestError::Disconnected)?;
        // The guard is created before `SUBSCRIBE` is sent, so that the channel is unsubscribed even if this call is
        // cancelled.
        let cleanup = UnsubscribeOnDrop { channel: name.to_owned(), connection: Arc::downgrade(connection) };
        let subscription = Self { messages, _cleanup: cleanup };
        let mut is_subscribed = channel.is_subscribed.lock().await;
        if !*is_subscribed {
            connection.subscribe(name).await?;
            *is_subscribed = true;
        }
        drop(is_subscribed);
        Ok(subscription)
    }

    /// Waits for the next message. Returns `false` if the connection has ended.
    pub(crate) async fn message(&mut self) -> bool {
        self.messages.changed().await.is_ok()
    }

    /// Waits until the channel's message counts satisfy `condition`, and returns the counts. Returns `None` if the
    /// connection has ended.
    pub(crate) async fn until(&mut self, condition: impl FnMut(&Received) -> bool) -> Option<Received> {
        self.messages.wait_for(condition).await.ok().map(|received| *received)
    }
}

impl Drop for UnsubscribeOnDrop {
    fn drop(&mut self) {
        let Some(connection) = self.connection.upgrade() else { return };
        let Some(channel) = connection.channels().get(&self.channel) else { return };
        let was_lingering = channel.is_lingering.swap(true, Ordering::SeqCst);
        if !was_lingering {
            let name = std::mem::take(&mut self.channel);
            // This fails only if the connection's runtime has shut down.
            let _ = connection.lingering.send(LingeringChannel { name, left_at: Instant::now() });
        }
    }
}

/// Unsubscribes from each channel at least [`LINGER`] after a listener has left it. Returns when the connection is
/// dropped.
pub(super) async fn sweep(connection: Weak<Connection>, mut lingering: mpsc::UnboundedReceiver<LingeringChannel>) {
    let mut batch = Vec::new();
    while lingering.recv_many(&mut batch, SWEEP_SIZE).await > 0 {
        let linger = if batch.len() == SWEEP_SIZE { BULK_LINGER } else { LINGER };
        let newest = &batch[batch.len() - 1];
        sleep_until(newest.left_at + linger).await;
        let Some(connection) = connection.upgrade() else { return };
        join_all(batch.drain(..).map(|channel| unsubscribe_if_unused(&connection, channel.name))).await;
    }
}

async fn unsubscribe_if_unused(connection: &Arc<Connection>, name: String) {
    let Some(channel) = connection.channels().get(&name) else { return };
    // Reset the flag before counting the listeners. A listener that is dropped after the count then passes the channel
    // to `sweep` again.
    channel.is_lingering.store(false, Ordering::SeqCst);
    let mut is_subscribed = channel.is_subscribed.lock().await;
    if channel.listeners() > 0 {
        return;
    }
    // Reset the flag before sending UNSUBSCRIBE. Otherwise a waiter could rely on the subscription while it is ending,
    // and miss a release.
    *is_subscribed = false;
    // An error can be ignored: if no response arrives, the connection ends, and that also ends the subscription.
    let _ = connection.unsubscribe(&name).await;
    connection.channels().remove_if_unused(&name);
}
