use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use super::Bell;
use crate::internal::pop_front_if;
use crate::{Release, Result};

/// An order for a keeper. If it is dropped, whoever waits for the reply learns that there will be none.
#[derive(Debug)]
pub(crate) enum Command {
    Extend {
        ttl: Duration,
        reply: oneshot::Sender<Result<()>>,
    },
    Release {
        reply: oneshot::Sender<Result<Release>>,
    },
    /// Ask the service whether the grant is still there.
    Verify,
}

/// A channel to a keeper. One of tokio's channels would take a kilobyte for each lock.
pub(crate) struct Commands {
    bell: Arc<Bell>,
    /// `None` once the keeper has ended.
    waiting: Mutex<Option<VecDeque<Command>>>,
}

impl Commands {
    pub(crate) fn new(bell: &Arc<Bell>) -> Self {
        Self { bell: Arc::clone(bell), waiting: Mutex::new(Some(VecDeque::new())) }
    }

    /// False if the keeper has ended.
    pub(crate) fn send(&self, command: Command) -> bool {
        match &mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(waiting) => waiting.push_back(command),
            None => return false,
        }
        self.ring();
        true
    }

    /// Wakes the keeper, to see what has changed.
    pub(crate) fn ring(&self) {
        self.bell.ring();
    }

    /// The next order. A release is never returned: it comes last,
    /// see [`take_releases`](Self::take_releases).
    pub(crate) fn next(&self) -> Option<Command> {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        pop_front_if(waiting.as_mut()?, |command| !matches!(command, Command::Release { .. }))
    }

    pub(crate) fn are_waiting(&self) -> bool {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).as_ref().is_some_and(|waiting| !waiting.is_empty())
    }

    /// Removes all commands, and returns the senders of those that wait for the release.
    pub(crate) fn take_releases(&self) -> impl Iterator<Item = oneshot::Sender<Result<Release>>> + use<> {
        let waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(std::mem::take);
        waiting.into_iter().flatten().filter_map(|command| match command {
            Command::Release { reply } => Some(reply),
            _ => None,
        })
    }

    /// Refuses orders from now on: the keeper has ended.
    pub(crate) fn end(&self) {
        let waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner).take();
        // After the mutex is free: whoever waits for a reply may go on at once.
        drop(waiting);
    }
}
