//! Delivers the Pub/Sub messages of one connection to their listeners.
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use lock_core::internal::lock;
use redis::{PushInfo, PushKind, Value};
use tokio::sync::watch;

/// The channels of one connection, or `None` once it has ended. The listeners for one lock share a channel.
pub(crate) struct Channels(Mutex<Option<HashMap<String, Arc<Channel>>>>);

/// A channel that has listeners, or had one recently.
#[derive(Default)]
pub(super) struct Channel {
    messages: watch::Sender<Received>,
    /// Whether the server has confirmed the subscription. It is locked during `SUBSCRIBE` and `UNSUBSCRIBE`.
    pub(super) is_subscribed: tokio::sync::Mutex<bool>,
    /// Whether it is already among those that the connection will unsubscribe from.
    pub(super) is_lingering: AtomicBool,
}

/// How many messages a channel has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Received {
    pub(crate) total: u64,
    /// Those other than `standby`, which starts a waiter's timer.
    pub(crate) immediate: u64,
    pub(crate) ends_with_standby: bool,
    /// Whether the last one is `turn`, which reserves the lock for a waiter.
    pub(crate) ends_with_turn: bool,
}

impl Channels {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Some(HashMap::new())))
    }

    /// Wakes all listeners, and accepts no new ones.
    pub(super) fn close(&self) {
        lock(&self.0).take();
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.0).is_none()
    }

    /// Adds a listener, which receives all messages from now on. Returns `None` if the connection has ended.
    pub(super) fn listen(&self, name: &str) -> Option<(Arc<Channel>, watch::Receiver<Received>)> {
        let mut channels = lock(&self.0);
        let channel = channels.as_mut()?.entry(name.to_owned()).or_default();
        Some((Arc::clone(channel), channel.messages.subscribe()))
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<Channel>> {
        lock(&self.0).as_ref()?.get(name).cloned()
    }

    /// Returns the messages so far, or `None` unless the server has confirmed the subscription.
    pub(crate) fn received(&self, name: &str) -> Option<Received> {
        let channel = self.get(name)?;
        let is_subscribed = *channel.is_subscribed.try_lock().ok()?;
        is_subscribed.then(|| *channel.messages.borrow())
    }

    pub(super) fn remove_if_unused(&self, name: &str) {
        if let Some(channels) = lock(&self.0).as_mut()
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
                received.immediate += u64::from(!received.ends_with_standby);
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
