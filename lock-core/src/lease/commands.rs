use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

use super::lifecycle_input::{CommandKind, HoldOptions};
use super::signal::Signal;
use crate::base::lock;
use crate::{Release, Result};

/// A request to a keeper. Dropping a command closes its reply channel, which shows the requester that there will be no
/// reply.
#[derive(Debug)]
pub(crate) enum Command {
    Extend {
        ttl: Option<Duration>,
        reply: oneshot::Sender<Result<()>>,
    },
    Release {
        reply: oneshot::Sender<Result<Release>>,
    },
    /// Check that the grant still exists.
    Verify,
    SetOptions {
        options: HoldOptions,
        /// Dropped once the options are in effect, which notifies the requester.
        _done: oneshot::Sender<()>,
    },
}

/// A channel to a keeper. It replaces a tokio channel, which would use a kilobyte for each lock.
pub(crate) struct Commands {
    pub(super) signal: Arc<Signal>,
    /// `None` once the keeper has ended.
    queue: Mutex<Option<VecDeque<Command>>>,
}

impl Commands {
    pub(super) fn new(signal: &Arc<Signal>) -> Self {
        Self { signal: Arc::clone(signal), queue: Mutex::new(Some(VecDeque::new())) }
    }

    /// Adds a command and wakes the keeper. If the keeper has ended, the command is dropped.
    pub(crate) fn send(&self, command: Command) {
        self.push(command);
        self.signal.notify();
    }

    /// Adds a command without waking the keeper. Returns `false` if the keeper has ended.
    pub(crate) fn push(&self, command: Command) -> bool {
        let mut queue = lock(&self.queue);
        let Some(queue) = queue.as_mut() else {
            drop(command);
            return false;
        };
        queue.push_back(command);
        true
    }

    /// Returns the kind of the oldest command. Any extensions at the front whose callers have stopped waiting are
    /// dropped first.
    pub(crate) fn peek(&self) -> Option<CommandKind> {
        let mut queue = lock(&self.queue);
        let queue = queue.as_mut()?;
        loop {
            match queue.front()? {
                Command::Extend { ttl, reply } if !reply.is_closed() => return Some(CommandKind::Extend(*ttl)),
                Command::Extend { .. } => {
                    queue.pop_front();
                }
                Command::Release { .. } => return Some(CommandKind::Release),
                Command::Verify => return Some(CommandKind::Verify),
                Command::SetOptions { options, .. } => return Some(CommandKind::SetOptions(*options)),
            }
        }
    }

    /// Returns whether a caller has requested the release.
    pub(crate) fn has_release(&self) -> bool {
        lock(&self.queue).iter().flatten().any(|command| matches!(command, Command::Release { .. }))
    }

    /// Removes the oldest command. If that command is an extension, returns its reply channel.
    pub(crate) fn take_next(&self) -> Option<oneshot::Sender<Result<()>>> {
        match lock(&self.queue).as_mut()?.pop_front()? {
            Command::Extend { reply, .. } => Some(reply),
            _ => None,
        }
    }

    /// Removes all commands, and returns the reply channels of the `Release` commands.
    pub(crate) fn take_releases(&self) -> impl Iterator<Item = oneshot::Sender<Result<Release>>> + use<> {
        let commands = lock(&self.queue).as_mut().map(std::mem::take);
        commands.into_iter().flatten().filter_map(|command| match command {
            Command::Release { reply } => Some(reply),
            _ => None,
        })
    }

    /// Drops all commands, and refuses new ones.
    pub(crate) fn close(&self) {
        let commands = lock(&self.queue).take();
        // Drop the commands only after the mutex is unlocked, since their requesters may continue immediately.
        drop(commands);
    }
}
