use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::extending::FIRST_EXTENSION;
use super::holding::KeptLease;
use super::{Caller, Commands, Keeper, Shared};
use crate::client::deadline;
use crate::telemetry::{Operation, log_event};
use crate::{Attempt, BootTime, Clock, Error, ErrorKind, FencingToken, Grant, Lease, LockGuard, Order, Result};

/// What the service said last.
#[derive(Debug)]
pub(super) enum Heard {
    Nothing,
    /// Somebody else has the lock.
    Contended,
    Trouble(Error),
}

impl Heard {
    /// The error, if there is no answer.
    pub(super) fn trouble(&self, shared: &Shared) -> Option<Error> {
        match self {
            Self::Nothing => Some(shared.no_response()),
            Self::Contended => None,
            Self::Trouble(error) => Some(error.clone()),
        }
    }
}

impl Keeper {
    /// Asks the service once. The call runs to its end even if the caller gives up meanwhile.
    pub(super) async fn ask(&mut self, sent_at: BootTime, caller: &mut Caller) -> Result<Attempt> {
        if !self.claim.unsure && self.claim.place.is_none() {
            // Only before the first call. Later on, the highest token may be this claim's own, heard of through another
            // call, and must not count against it.
            self.claim.above = self.shared.highest_tokens.get(&self.claim.name);
        }
        // If the lock is granted, it has been held since now.
        self.claim.about.since = Clock::wall();
        let had_traces = std::mem::replace(&mut self.traces, true);
        let shared = Arc::clone(&self.shared);
        let timeout = shared.call_timeout();
        let (overdue, limit) = (sent_at + shared.overdue(), sent_at + timeout);
        let request = self.metrics.begin_request(Operation::Acquire);
        let answer = {
            let (mut call, mut slow) = (pin!(self.claim.try_acquire_on(&*shared.backend)), None);
            let mut is_abandoned = false;
            loop {
                let next = if slow.is_none() { overdue } else { limit };
                tokio::select! {
                    biased;
                    answer = &mut call => break answer,
                    () = caller.news(&mut self.alarm, next) => {}
                }
                let now = shared.clock.now();
                if now >= limit {
                    break Err(shared.timed_out(timeout));
                }
                if now >= overdue && slow.is_none() {
                    slow = Some(shared.slow_call());
                    // The service is silent now, whatever it said before, and those behind in the queue have to know.
                    if matches!(self.heard, Heard::Contended) {
                        self.heard = Heard::Nothing;
                    }
                    self.ticket.report(self.heard.trouble(&shared));
                }
                if let Some(gave_up) = caller.gave_up() {
                    caller.tell_why(gave_up, self.heard.trouble(&shared));
                    self.kept.begin_cleanup();
                    is_abandoned = true;
                }
                if is_abandoned && slow.is_some() && shared.capabilities.has_partial_grants {
                    break Err(shared.timed_out(shared.overdue()));
                }
            }
        };
        request.finish(&answer);
        if answer.is_ok() {
            shared.log.request_succeeded();
        }
        let granted = match &answer {
            Ok(Attempt::Granted(grant)) => grant.ttl,
            _ => Duration::ZERO,
        };
        self.note_call(granted);
        match &answer {
            Ok(Attempt::Granted(grant)) => {
                self.claim.place.clone_from(&grant.place);
                self.claim.token = Some(grant.token);
                self.shared.highest_tokens.note(&self.claim.name, grant.token);
            }
            Ok(Attempt::Contended(contention)) => {
                self.claim.place.clone_from(&contention.place);
                // A FIFO backend may find its entries by owner, and return no place.
                let is_fifo = self.shared.capabilities.order == Order::Fifo;
                self.traces = self.claim.unsure || self.claim.place.is_some() || (self.claim.may_queue && is_fifo);
                self.heard = Heard::Contended;
                if let Some(token) = contention.token {
                    self.shared.highest_tokens.note(&self.claim.name, token);
                }
            }
            Err(error) => {
                self.note_error(error);
                self.traces = self.claim.unsure || had_traces;
                self.heard = Heard::Trouble(error.clone());
            }
        }
        answer.map_err(|error| error.in_context(format_args!("lock {:?}", self.claim.name)))
    }

    /// Notes when a grant by the call that has just ended will be over, if no other call follows (contract 3).
    pub(super) fn note_call(&mut self, granted: Duration) {
        let ttl = granted.max(self.claim.ttl);
        self.free_by = self.free_by.max(self.shared.clock.now() + self.shared.capabilities.longest_life(ttl));
    }

    /// If a call got no answer and may have had an effect, the claim is unsure from then on.
    pub(super) fn note_error(&mut self, error: &Error) {
        self.claim.unsure |= !error.had_no_effect();
    }

    /// Turns a yes into a lease and its guard. `None` if it came too late, an error if its token can't be right.
    pub(super) fn granted(&mut self, sent_at: BootTime, grant: &Grant) -> Result<Option<(KeptLease, LockGuard)>> {
        let risen = grant.token.check_rise(self.claim.above);
        risen.map_err(|error| error.in_context(format_args!("lock {:?}", self.claim.name)))?;
        let clock = &self.shared.clock;
        let granted_at = clock.now();
        if deadline(sent_at, grant.ttl) <= granted_at {
            return Ok(None);
        }
        let max_until = self.options.max_hold.map(|max| granted_at + max);
        let commands = Commands::new(&self.ticket.bell);
        let lease =
            Arc::new(Lease::new(&self.shared, &self.claim, grant, sent_at, max_until, commands, self.metrics.clone()));
        self.ticket.hold(Arc::clone(&lease));
        let extend_at = self.extension_after(sent_at, grant.ttl, FIRST_EXTENSION);
        let held = KeptLease {
            lease: Arc::clone(&lease),
            granted_at,
            asked: None,
            confirmed_at: sent_at,
            extend_at,
            is_over: false,
            is_silent: false,
        };
        Ok(Some((held, LockGuard::new(lease, Arc::clone(&self.shared)))))
    }

    /// Gives the guard to the caller. If there is none, the guard is dropped, and so the lock is given back.
    pub(super) fn hand_over(&self, held: KeptLease, guard: LockGuard, caller: &mut Caller) -> KeptLease {
        if caller.tell(Ok(Some(guard))) {
            let (name, owner, token) = (&self.claim.name, self.claim.owner, self.claim.token.map(FencingToken::as_u64));
            log_event!(DEBUG, "lock.acquired", %name, %owner, token, "lock acquired");
        }
        held
    }
}

/// The error for a grant that was over before its answer came.
pub(super) fn too_late(grant: &Grant) -> Error {
    let message = format!("the response arrived after the granted TTL of {:?} had expired", grant.ttl);
    Error::new(ErrorKind::Unavailable, message)
}
