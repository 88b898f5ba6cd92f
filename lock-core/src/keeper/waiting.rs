use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{JoinHandle, JoinSet};

use super::Keeper;
use super::alarm::NEVER;
use super::asking::{Heard, too_late};
use super::caller::{Caller, GaveUp};
use super::holding::KeptLease;
use super::shared::{Shared, jittered};
use crate::{Attempt, Claim, Contention, Error, FencingToken, Notice, Place, Watching};

/// The longest time between two requests: the most that a missed wake-up can cost.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The first pause if the service does not tell that the way is free.
const PAUSE_POLLING: Duration = Duration::from_millis(10);

/// The first pause if the service tells, for as long as it gives no answer. After an answer, asking is only a safety
/// net.
const PAUSE_PUSHED: Duration = Duration::from_millis(500);

/// The shortest pause, whatever the service says is left of the present grant.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// The pause after a hint that brought no new answer, so that a watch that keeps returning does not cause a busy loop.
pub(crate) const HINT_PAUSE: Duration = Duration::from_millis(50);

/// A backend's watch for a claim. It outlasts several requests, and ends when it is dropped.
///
/// It runs in a task of its own. So it goes on while the keeper asks or extends, and a panic in it costs only the
/// hints.
pub(super) struct Watched {
    task: JoinSet<()>,
    /// Where the claim stood when the watch was made.
    place: Option<Place>,
}

impl Watched {
    /// Starts watching, but pauses while a call is slow.
    pub(super) fn begin(shared: &Arc<Shared>, claim: &Claim, what: Watching) -> Self {
        let (shared, claim, mut task) = (Arc::clone(shared), claim.clone(), JoinSet::new());
        let place = claim.place.clone();
        task.spawn(async move { shared.watch(|| shared.backend.watch(&claim, what)).await });
        Self { task, place }
    }

    /// Whether the claim still stands where it stood when the watch was made.
    pub(super) fn is_for(&self, place: Option<&Place>) -> bool {
        self.place.as_ref() == place
    }

    /// Resolves when the watch has given its hint.
    pub(super) async fn hint(&mut self) {
        match self.task.join_next().await {
            Some(Ok(())) => {}
            _ => pending().await,
        }
    }
}

impl Keeper {
    /// Waits in this client's queue, then keeps asking the service until the lock is granted or the caller gives up.
    pub(super) async fn wait(&mut self, caller: &mut Caller) -> Option<KeptLease> {
        let mut waiting = Waiting::new(self.shared.capabilities.wakeup);
        loop {
            // At first, so that even the shortest wait asks once if nobody is ahead of it.
            let mut has_queued = false;
            while !self.ticket.is_at_front() {
                caller.awaits_first_attempt = false;
                if let Some(gave_up) = caller.gave_up() {
                    let trouble =
                        self.ticket.trouble().or_else(|| self.heard.trouble(&self.shared).filter(|_| self.traces));
                    caller.tell_why(gave_up, trouble);
                    return None;
                }
                caller.news(&mut self.alarm, NEVER).await;
                has_queued = true;
            }
            if has_queued && matches!(self.heard, Heard::Nothing) && self.ticket.trouble().is_none() {
                // The wait may be almost over. Ending it during the first request is then no sign of an outage.
                self.assume_responsive();
            }
            if self.shared.is_closing() {
                // A client that is being closed lets go of its locks, and its own waiters must not take them.
                caller.tell_why(GaveUp::Closing, None);
                return None;
            }
            let sent_at = self.shared.clock.now();
            let answer = self.ask(sent_at, caller).await;
            caller.awaits_first_attempt = false;
            if !matches!(answer, Ok(Attempt::Granted(_))) {
                self.ticket.report(self.heard.trouble(&self.shared));
            }
            match answer {
                _ if caller.is_gone() => return None,
                Ok(Attempt::Granted(grant)) => match self.granted(sent_at, &grant) {
                    Ok(Some((held, guard))) => return Some(self.hand_over(held, guard, caller)),
                    Ok(None) => {
                        let error = too_late(&grant);
                        self.shared.log.acquire_failed(&self.claim, &error);
                        self.heard = Heard::Trouble(error);
                        self.start_anew();
                        waiting.unanswered(None);
                    }
                    Err(error) => {
                        caller.tell(Err(error));
                        return None;
                    }
                },
                Ok(Attempt::Contended(contention)) => waiting.contended(&contention),
                Err(error) if error.kind().is_transient() => {
                    self.shared.log.acquire_failed(&self.claim, &error);
                    if self.shared.capabilities.has_partial_grants {
                        waiting.cleanup = self.start_anew();
                    }
                    waiting.unanswered(Some(error));
                }
                Err(error) => {
                    caller.tell(Err(error));
                    return None;
                }
            }
            tokio::select! {
                biased;
                gave_up = caller.gives_up(&mut self.alarm) => {
                    caller.tell_why(gave_up, self.heard.trouble(&self.shared));
                    return None;
                }
                () = waiting.next_attempt(&self.shared, &self.claim) => {}
            }
        }
    }

    /// Continues with a new claim, since nothing may follow a release. Returns the task that releases the old one.
    fn start_anew(&mut self) -> Option<JoinHandle<()>> {
        let cleanup = self.traces.then(|| {
            let beside = self.shared.queues.beside(&self.claim.name, self.claim.mode);
            let mut old =
                Self::new(Arc::clone(&self.shared), self.claim.clone(), beside, self.options, self.metrics.clone());
            (old.traces, old.free_by) = (true, self.free_by);
            tokio::spawn(async move { old.release(None).await })
        });
        self.claim.owner = self.shared.new_owner();
        (self.claim.unsure, self.claim.token, self.claim.place) = (false, None, None);
        self.traces = false;
        cleanup
    }
}

/// What a waiting claim remembers from one request to the next.
struct Waiting {
    /// Whether the service tells that the way is free.
    wakeup: Notice,
    watch: Option<Watched>,
    /// Whether the service has been silent since its last answer.
    was_silent: bool,
    /// Whether the last request was caused by a hint.
    hinted: bool,
    /// Whether that hint brought no new answer.
    hint_was_empty: bool,
    pause: Duration,
    retry_after: Option<Duration>,
    /// The error of the last request, which may set the delay before the next one.
    error: Option<Error>,
    last: Option<(Option<Place>, Option<FencingToken>)>,
    /// The release of the claim that this one has replaced after an error.
    cleanup: Option<JoinHandle<()>>,
}

impl Waiting {
    fn new(wakeup: Notice) -> Self {
        let pause = match wakeup {
            Notice::Push => PAUSE_PUSHED,
            Notice::Poll => PAUSE_POLLING,
        };
        Self {
            wakeup,
            watch: None,
            was_silent: false,
            hinted: false,
            hint_was_empty: false,
            pause,
            retry_after: None,
            error: None,
            last: None,
            cleanup: None,
        }
    }

    /// Waits until the next request is due.
    async fn next_attempt(&mut self, shared: &Arc<Shared>, claim: &Claim) {
        self.pause(shared, claim).await;
        // Otherwise each attempt during an outage would add a task that retries a release.
        if let Some(cleanup) = self.cleanup.take() {
            let _ = cleanup.await;
        }
    }

    /// Until it is time to ask again: because the service gave a hint, or because enough time has passed.
    async fn pause(&mut self, shared: &Arc<Shared>, claim: &Claim) {
        let clock = &shared.clock;
        let asked_at = clock.now();
        let pause = self.next_pause().min(PAUSE_MAX).min(claim.ttl / 3).max(PAUSE_MIN);
        if let Some(delay) = self.error.take().map(|error| error.retry_delay(pause)).filter(|delay| *delay != pause) {
            // A place in the service's queue expires unless a request renews it.
            let delay = if claim.place.is_some() { delay.min(claim.ttl / 3) } else { delay };
            self.hinted = false;
            return clock.sleep_until(asked_at + delay.max(PAUSE_MIN)).await;
        }
        if !self.watch.as_ref().is_some_and(|watch| watch.is_for(claim.place.as_ref())) {
            self.watch = Some(Watched::begin(shared, claim, Watching::Turn));
        }
        let may_follow_hint = if self.hint_was_empty { asked_at + HINT_PAUSE } else { asked_at };
        let watch = self.watch.as_mut().expect("it was just made");
        tokio::select! {
            biased;
            () = clock.sleep_until(asked_at + pause) => self.hinted = false,
            () = async {
                clock.sleep_until(may_follow_hint).await;
                watch.hint().await;
            } => {
                self.watch = None;
                self.hinted = true;
            }
        }
    }

    fn contended(&mut self, contention: &Contention) {
        let answer = Some((contention.place.clone(), contention.token));
        let news = self.last != answer;
        if std::mem::take(&mut self.was_silent) {
            // A watch that was made during an outage may never have been armed.
            self.watch = None;
        }
        self.hint_was_empty = self.hinted && !news;
        match self.wakeup {
            // Otherwise hundreds of waiters would keep the service too busy to serve them.
            Notice::Push => self.pause = PAUSE_MAX,
            Notice::Poll if news => self.pause = PAUSE_POLLING,
            Notice::Poll => {}
        }
        self.last = answer;
        self.retry_after = contention.retry_after;
    }

    fn unanswered(&mut self, error: Option<Error>) {
        self.error = error;
        (self.watch, self.was_silent) = (None, true);
        (self.hint_was_empty, self.retry_after) = (true, None);
    }

    /// The next pause of the back-off, with jitter so that the waiters of many clients don't ask in step. Shorter if
    /// the present grant ends before that.
    fn next_pause(&mut self) -> Duration {
        let pause = jittered(self.pause);
        self.pause = PAUSE_MAX.min(self.pause * 2);
        self.retry_after.map_or(pause, |left| left.min(pause))
    }
}
