//! Delivers the Pub/Sub messages of one connection to their listeners.
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use lock_core::internal::lock;
use redis::{PushInfo, PushKind, Value};
use tokio::sync::watch;
use tokio::time::Instant;

/// The channels of one connection. The listeners for one lock share a channel.
pub(crate) struct Channels {
    /// `None` once the connection has ended.
    by_name: Mutex<Option<HashMap<String, Arc<Channel>>>>,
}

/// A channel that has listeners, or had one recently.
#[derive(Default)]
pub(super) struct Channel {
    messages: watch::Sender<Received>,
    /// Whether the server has confirmed the subscription. The mutex is held during `SUBSCRIBE` and `UNSUBSCRIBE`.
    pub(super) is_subscribed: tokio::sync::Mutex<bool>,
    /// Whether the channel has already been passed to the task that unsubscribes from unused channels.
    pub(super) is_lingering: AtomicBool,
}

/// A channel that a listener has left, and that stays subscribed for now.
pub(super) struct LingeringChannel {
    pub(super) name: String,
    pub(super) left_at: Instant,
}

#[derive(Clone, Copy)]
pub(super) enum SubscriptionChange {
    Subscribe,
    Unsubscribe,
}

/// How many messages a channel has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Received {
    pub(crate) total: u64,
    /// The number of messages that wake a waiter immediately. That is every message except `standby`, which only starts
    /// a waiter's timer.
    pub(crate) immediate: u64,
    /// Whether the last message was `standby`.
    pub(crate) ends_with_standby: bool,
    /// Whether the last message was `turn`, which reserves the lock for a waiter.
    pub(crate) ends_with_turn: bool,
}

impl Channels {
    pub(super) fn new() -> Self {
        Self { by_name: Mutex::new(Some(HashMap::new())) }
    }

    /// Wakes all listeners, and accepts no new ones.
    pub(super) fn close(&self) {
        lock(&self.by_name).take();
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.by_name).is_none()
    }

    /// Adds a listener, which receives all messages from now on. Returns `None` if the connection has ended.
    pub(super) fn listen(&self, name: &str) -> Option<(Arc<Channel>, watch::Receiver<Received>)> {
        let mut channels = lock(&self.by_name);
        let channel = channels.as_mut()?.entry(name.to_owned()).or_default();
        Some((Arc::clone(channel), channel.messages.subscribe()))
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<Channel>> {
        lock(&self.by_name).as_ref()?.get(name).cloned()
    }

    /// Returns the channel's message counts, or `None` if the server has not confirmed the subscription.
    pub(crate) fn received(&self, name: &str) -> Option<Received> {
        let channel = self.get(name)?;
        let is_subscribed = *channel.is_subscribed.try_lock().ok()?;
        if !is_subscribed {
            return None;
        }
        let received = *channel.messages.borrow();
        Some(received)
    }

    pub(super) fn remove_if_unused(&self, name: &str) {
        if let Some(channels) = lock(&self.by_name).as_mut()
            && channels.get(name).is_some_and(|channel| channel.listeners() == 0)
        {
            channels.remove(name);
        }
    }

    /// Wakes the listeners of a channel.
    pub(super) fn notify(&self, name: &str, message: &[u8]) {
        if let Some(channel) = self.get(name) {
            channel.messages.send_modify(|received| {
                received.ends_with_standby = message == b"standby";
                received.ends_with_turn = message == b"turn";
                received.total += 1;
                if !received.ends_with_standby {
                    received.immediate += 1;
                }
            });
        }
    }

    /// Handles a message that the server pushes.
    #[expect(clippy::unnecessary_wraps, reason = "the client crate expects a result of the delivery")]
    pub(super) fn push(&self, push: PushInfo) -> Result<(), ()> {
        match (push.kind, &push.data[..]) {
            (PushKind::Disconnection, _) => self.close(),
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
    pub(super) fn listeners(&self) -> usize {
        self.messages.receiver_count()
    }
}
