use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use lock_core::Result;
use redis::{PushInfo, PushKind, Value};
use tokio::runtime::Handle;
use tokio::sync::{Mutex as Turns, watch};
use tokio::time::sleep;

use crate::connection::Connection;
use crate::error::Unanswered;

/// How long a channel stays subscribed when nobody listens any more: whoever waits for a busy lock soon listens again.
const LINGER: Duration = Duration::from_secs(1);

/// The subscriptions of one connection. All that listen for the same lock share a channel.
#[derive(Debug)]
pub(crate) struct Subscriptions(Mutex<Option<HashMap<String, Arc<Channel>>>>);

/// A channel that somebody listens on, or did a moment ago.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    messages: watch::Sender<Received>,
    /// Whether the server has confirmed the subscription. It is locked while somebody subscribes or unsubscribes.
    pub(crate) is_subscribed: Turns<bool>,
    /// Whether a task already waits to end the subscription.
    pub(crate) is_lingering: AtomicBool,
}

/// How many messages a channel has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Received {
    pub(crate) total: u64,
    /// Those other than `standby`, which starts a waiter's timer.
    pub(crate) immediate: u64,
    pub(crate) ends_with_standby: bool,
}

impl Subscriptions {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Some(HashMap::new())))
    }

    fn channels(&self) -> MutexGuard<'_, Option<HashMap<String, Arc<Channel>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connection reports nothing more. All listeners are told.
    pub(crate) fn end(&self) {
        self.channels().take();
    }

    pub(crate) fn have_ended(&self) -> bool {
        self.channels().is_none()
    }

    /// Adds a listener to a channel. It gets all messages from now on. `None` if the connection has ended.
    pub(crate) fn listen(&self, name: &str) -> Option<(Arc<Channel>, watch::Receiver<Received>)> {
        let mut channels = self.channels();
        let channel = channels.as_mut()?.entry(name.to_owned()).or_default();
        Some((Arc::clone(channel), channel.messages.subscribe()))
    }

    pub(crate) fn channel(&self, name: &str) -> Option<Arc<Channel>> {
        self.channels().as_ref()?.get(name).cloned()
    }

    /// Returns the messages so far, or `None` unless the server has confirmed the subscription.
    pub(crate) fn received(&self, name: &str) -> Option<Received> {
        let channel = self.channel(name)?;
        let is_subscribed = *channel.is_subscribed.try_lock().ok()?;
        is_subscribed.then(|| *channel.messages.borrow())
    }

    /// Forgets a channel on which nobody listens.
    pub(crate) fn forget(&self, name: &str) {
        if let Some(channels) = self.channels().as_mut()
            && channels.get(name).is_some_and(|channel| channel.listeners() == 0)
        {
            channels.remove(name);
        }
    }

    /// Wakes the listeners of a channel.
    pub(crate) fn notify(&self, name: &str, message: &[u8]) {
        if let Some(channel) = self.channel(name) {
            channel.messages.send_modify(|received| {
                received.ends_with_standby = message == b"standby";
                received.total += 1;
                received.immediate += u64::from(!received.ends_with_standby);
            });
        }
    }

    /// Handles a message that the server pushes.
    #[expect(clippy::unnecessary_wraps, reason = "the client crate wants to know whether it could be delivered")]
    pub(crate) fn push(&self, push: PushInfo) -> Result<(), ()> {
        match (push.kind, &push.data[..]) {
            (PushKind::Disconnection, _) => self.end(),
            (PushKind::Message, [Value::BulkString(channel), Value::BulkString(message)]) => {
                if let Ok(channel) = std::str::from_utf8(channel) {
                    self.notify(channel, message);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Channel {
    pub(crate) fn listeners(&self) -> usize {
        self.messages.receiver_count()
    }
}

/// A listener on a channel.
pub(crate) struct Subscription {
    messages: watch::Receiver<Received>,
    /// Dropped after the receiver, which then no longer counts as a listener.
    _leaving: Leaving,
}

/// Makes sure that a channel without listeners does not stay subscribed.
struct Leaving {
    channel: String,
    connection: Weak<Connection>,
}

impl Subscription {
    /// Listens on a channel. All messages that are published from then on are received.
    pub(crate) async fn new(connection: &Arc<Connection>, name: &str) -> Result<Self> {
        let (channel, messages) = connection.subscriptions.listen(name).ok_or(Unanswered::Disconnected)?;
        // From here on, dropping it ends the subscription, whatever state that is in.
        let leaving = Leaving { channel: name.to_owned(), connection: Arc::downgrade(connection) };
        let subscription = Self { messages, _leaving: leaving };
        let mut is_subscribed = channel.is_subscribed.lock().await;
        if !*is_subscribed {
            connection.set_subscribed(name, true).await?;
            *is_subscribed = true;
        }
        drop(is_subscribed);
        Ok(subscription)
    }

    /// Waits for the next message. `false` if the connection has ended.
    pub(crate) async fn message(&mut self) -> bool {
        self.messages.changed().await.is_ok()
    }

    /// Waits until the messages so far satisfy `condition`, and returns them. `None` if the connection has ended.
    pub(crate) async fn until(&mut self, condition: impl FnMut(&Received) -> bool) -> Option<Received> {
        self.messages.wait_for(condition).await.ok().map(|received| *received)
    }
}

impl Drop for Leaving {
    fn drop(&mut self) {
        let Some(connection) = self.connection.upgrade() else { return };
        if let Some(channel) = connection.subscriptions.channel(&self.channel)
            && let Ok(runtime) = Handle::try_current()
            && !channel.is_lingering.swap(true, Ordering::SeqCst)
        {
            runtime.spawn(linger(self.connection.clone(), self.channel.clone()));
        }
    }
}

/// Ends a subscription when nobody has listened for a while.
async fn linger(connection: Weak<Connection>, name: String) {
    sleep(LINGER).await;
    let Some(connection) = connection.upgrade() else { return };
    let Some(channel) = connection.subscriptions.channel(&name) else { return };
    // Before the listeners are counted: whoever leaves from now on sees to it again.
    channel.is_lingering.store(false, Ordering::SeqCst);
    let mut is_subscribed = channel.is_subscribed.lock().await;
    if channel.listeners() > 0 {
        return;
    }
    // Before it is asked for: whoever trusted a subscription on its way out would miss a release.
    *is_subscribed = false;
    // Without an answer the connection ends, and the subscription with it.
    let _ = connection.set_subscribed(&name, false).await;
    connection.subscriptions.forget(&name);
}
