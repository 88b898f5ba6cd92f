use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::alarm::NEVER;
use super::extending::{Answered, next_answer};
use super::waiting::{HINT_PAUSE, Watched};
use super::{Command, Keeper};
use crate::client::End;
use crate::{BootTime, Lease, LossReason, Watching};

/// After what time a grant is watched. Most locks are held only for a moment, and a watch may cost more than that.
const WATCH_AFTER: Duration = Duration::from_millis(100);

/// A watch that has lasted this long resets the backoff between watches.
const STABLE_WATCH: Duration = Duration::from_secs(10);

/// A lease as its keeper has it.
pub(super) struct KeptLease {
    pub(super) lease: Arc<Lease>,
    pub(super) granted_at: BootTime,
    /// The extensions that have not been answered yet. `None` before the first one.
    pub(super) asked: Option<JoinSet<Answered>>,
    /// When the latest call was sent to which the service has said yes.
    pub(super) confirmed_at: BootTime,
    /// When to extend next. Never, if the lease is not to be extended.
    pub(super) extend_at: BootTime,
    /// Whether nothing is held any more, whatever the holder may have been told.
    pub(super) is_over: bool,
    /// Whether the last extension failed.
    pub(super) is_silent: bool,
}

impl Keeper {
    /// Extends the lease until it is given back or lost, then cleans up.
    pub(super) async fn hold(&mut self, mut held: KeptLease) {
        // If the keeper panics or ends with its runtime, the lease must not look valid until its deadline.
        let _latch = Latch(Arc::clone(&held.lease));
        let (shared, lease) = (Arc::clone(&self.shared), Arc::clone(&held.lease));
        let (clock, _holding) = (&shared.clock, shared.holding());
        let (mut watch, mut watch_from, mut hint_pause) = (None::<Watched>, held.granted_at + WATCH_AFTER, HINT_PAUSE);
        let mut now = held.granted_at;
        while let Some(end) = self.end(&mut held, now) {
            let was_silent = held.is_silent;
            if now >= held.extend_at {
                // A failure is repeated in time.
                let _ = self.extend(&mut held, self.claim.ttl).await;
            } else if let Some(command) = lease.commands.next() {
                match command {
                    Command::Extend { ttl, reply } if !reply.is_closed() && !lease.has_ended() => {
                        // The caller may have gone meanwhile. The lease is extended all the same.
                        let _ = reply.send(self.extend(&mut held, ttl).await);
                    }
                    // The caller has gone, or the lock has been given back.
                    Command::Extend { .. } => {}
                    Command::Verify => self.verify(&mut held).await,
                    Command::Release { .. } => unreachable!("that comes last"),
                }
            } else if watch.is_none() && now >= watch_from {
                watch = Some(Watched::begin(&shared, &self.claim, Watching::Grant));
            } else {
                let watch_at = if watch.is_none() { watch_from } else { NEVER };
                tokio::select! {
                    biased;
                    answered = next_answer(&mut held.asked) => drop(self.hear(&mut held, answered)),
                    () = self.alarm.at(end.min(held.extend_at).min(watch_at)) => {}
                    () = hint(&mut watch) => {
                        if clock.now() >= watch_from + STABLE_WATCH {
                            hint_pause = HINT_PAUSE;
                        }
                        self.verify(&mut held).await;
                        // Hints without a reason are followed less and less often.
                        (watch, watch_from) = (None, clock.now() + hint_pause);
                        hint_pause = (hint_pause * 2).min(lease.ttl() / 3).max(HINT_PAUSE);
                    }
                }
            }
            // A watch that was made during an outage may never have been armed.
            let is_back = was_silent && !held.is_silent;
            if watch.as_ref().is_some_and(|watch| is_back || !watch.is_for(self.claim.place.as_ref())) {
                watch = Some(Watched::begin(&shared, &self.claim, Watching::Grant));
            }
            now = clock.now();
        }
        drop(watch);
        self.kept.begin_cleanup();
        self.hear_the_last(&mut held).await;
        self.release(Some(&lease)).await;
    }

    /// By when to check again. `None` when the grant is to be given back: because it is lost, or because its holder has
    /// released it and `min_hold` is over.
    pub(super) fn end(&self, held: &mut KeptLease, now: BootTime) -> Option<BootTime> {
        let end = held.lease.give_back_at(held.granted_at + self.options.min_hold);
        if held.is_over {
            return None;
        }
        // Neither makes a difference to a holder that has released it.
        if now >= end {
            self.lose(held, LossReason::Expired);
        } else if self.shared.is_closing() {
            self.lose(held, LossReason::Closed);
        } else {
            return Some(end);
        }
        held.is_over = true;
        None
    }

    /// Ends a lease as lost, unless it has ended before, and lets the next one in the queue ask, without waiting for
    /// the clean-up.
    pub(super) fn lose(&self, held: &KeptLease, reason: LossReason) {
        if held.lease.end(End::Lost(reason)).is_some() {
            let is_outage = held.is_silent && reason == LossReason::Expired;
            self.ticket.leave_with(is_outage.then(|| self.shared.no_response()).as_ref());
        }
    }
}

/// The hint of a watch, if there is one.
async fn hint(watch: &mut Option<Watched>) {
    match watch {
        Some(watch) => watch.hint().await,
        None => pending().await,
    }
}

/// Ends the lease if its keeper ends without having done so.
struct Latch(Arc<Lease>);

impl Drop for Latch {
    fn drop(&mut self) {
        self.0.end(End::Lost(LossReason::Abandoned));
        self.0.commands.end();
    }
}
