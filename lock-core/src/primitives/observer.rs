use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{self, BoxStream, Stream, StreamExt};

use crate::base::{Backoff, HINT_BACKOFF};
use crate::client::block_on;
use crate::keeper::{Target, Watches};
use crate::{Error, ErrorKind, Holder, Lock, Result};

/// The longest time between two reads. Polling is needed because the service does not send a notification for every
/// change, and sends none for an outage.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The first backoff after the lock was found free. It is short because a new holder is likely to follow soon, and
/// Redis sends no notification when it grants a lock.
const VACANCY_BACKOFF: Duration = Duration::from_millis(5);

/// Who leads an election, or holds a lock, as an [`Observer`] has read it from the service.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Leader {
    /// This holder leads. Its label is the candidate's, and its fencing token identifies the term.
    Is(Holder),
    /// The service reported that the lock is free.
    Nobody,
    /// The request failed, so there may or may not be a leader.
    Unknown(Error),
}

/// A [`Stream`] of the changes of a lock's holder, from [`Lock::observe`].
///
/// The first item is the current state. After that, there is an item for each new term, for a vacancy, and for a
/// failure, unless the previous item was a failure of the same [kind](ErrorKind). The stream may miss a short term, and
/// any term that begins and ends while the stream is not polled. An item can be out of date when it arrives, so it is
/// no proof of leadership.
///
/// The stream continues through outages. It ends only after an [`Unknown`](Leader::Unknown) that reports an
/// [invalid name](ErrorKind::InvalidName) or a [closed](ErrorKind::Closed) client.
#[must_use = "a stream does nothing unless polled"]
#[non_exhaustive]
pub struct Observer {
    changes: stream::Fuse<BoxStream<'static, Leader>>,
}

impl Lock {
    /// Returns a stream of this lock's holders. It only reads, so it does not delay any holder or waiter. For a shared
    /// lock, it reports the holder that [`inspect`](Self::inspect) returns.
    ///
    /// It reads the lock when the backend reports a change, and at least once a second. An unresponsive service is
    /// reported after the [`op_timeout`](crate::LockClientBuilder::op_timeout).
    ///
    /// # Examples
    ///
    /// ```
    /// # use lock_core as fencelock;
    /// use fencelock::Leader;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// # let _leader = locks.lock("scheduler").await?;
    /// let mut leaders = locks.lock("scheduler").observe();
    /// while let Some(leader) = leaders.next().await {
    ///     if let Leader::Is(holder) = leader {
    ///         println!("the leader is {:?}", holder.label);
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn observe(&self) -> Observer {
        let changes = stream::unfold((self.clone(), None::<Leader>), |(lock, last)| async move {
            if last.as_ref().is_some_and(Leader::is_final) {
                return None;
            }
            let observed = lock.clone();
            let change = lock.client.in_background(async move { Ok(next_change(&observed, last.as_ref()).await) });
            let leader = change.await.unwrap_or_else(Leader::Unknown);
            Some((leader.clone(), (lock, Some(leader))))
        });
        Observer { changes: StreamExt::fuse(Box::pin(changes)) }
    }
}

impl Observer {
    /// Waits for the next item, without the need to import a stream extension trait.
    ///
    /// # Cancel safety
    ///
    /// No item is lost if the future is dropped.
    pub async fn next(&mut self) -> Option<Leader> {
        self.changes.next().await
    }

    /// Blocks until [`next`](Self::next) completes.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) in async code.
    pub fn next_blocking(&mut self) -> Result<Option<Leader>> {
        block_on(self.changes.next())
    }
}

impl Stream for Observer {
    type Item = Leader;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Leader>> {
        self.changes.poll_next_unpin(cx)
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}

impl Leader {
    fn is_final(&self) -> bool {
        matches!(self, Self::Unknown(error) if matches!(error.kind(), ErrorKind::InvalidName | ErrorKind::Closed))
    }

    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            // In a migration, a holder that is releasing its two grants may no longer show its token. It is still the
            // same holder.
            (Self::Is(last), Self::Is(now)) => {
                last.owner == now.owner && (last.token == now.token || now.token.is_none())
            }
            (Self::Nobody, Self::Nobody) => true,
            (Self::Unknown(one), Self::Unknown(other)) => one.kind() == other.kind(),
            _ => false,
        }
    }
}

async fn read(lock: &Lock) -> Leader {
    match lock.inspect().await {
        Ok(Some(holder)) => Leader::Is(holder),
        Ok(None) => Leader::Nobody,
        Err(error) => Leader::Unknown(error),
    }
}

/// Reads the lock until its state differs from `last`.
async fn next_change(lock: &Lock, last: Option<&Leader>) -> Leader {
    let context = lock.client.context();
    let first_poll = if matches!(last, Some(Leader::Nobody)) { VACANCY_BACKOFF } else { POLL_INTERVAL };
    let mut backoff = Backoff::new(first_poll, POLL_INTERVAL);
    let mut watch = Watches::default();
    let mut watch_delay = Duration::ZERO;
    loop {
        let leader = read(lock).await;
        let is_unchanged = last.is_some_and(|last| last.is_same(&leader));
        if !is_unchanged {
            return leader;
        }
        if watch.is_empty() && !matches!(leader, Leader::Unknown(_)) {
            let name = lock.valid_name().expect("the lock has been read");
            let seen = if let Leader::Is(holder) = leader { Some(holder) } else { None };
            watch.start(context, Target::Holder(name, seen), watch_delay, ());
        }
        let poll = context.clock.sleep_until(context.clock.now() + backoff.current);
        // Wait for a notification (a hint) or for the next poll. After a poll, also take a hint that is ready.
        let hint = watch.hint_or_poll(poll).await.or_else(|| watch.try_hint());
        if hint.is_some() {
            // If the next read shows no change, the hint was false. Delay the next watch, so that false hints cannot
            // cause a busy loop.
            watch_delay = HINT_BACKOFF;
        } else {
            backoff.advance();
        }
    }
}
