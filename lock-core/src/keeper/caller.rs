use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::Shared;
use super::alarm::{Alarm, NEVER};
use crate::telemetry::log_event;
use crate::{BootTime, Claim, Error, ErrorKind, LockGuard, LockName, Mode, Result};

/// How often a waiting claim is logged.
const WAITING_REPORT: Duration = Duration::from_secs(60);

/// What an acquisition ends with: a guard, or nothing when somebody else has the lock and nobody wanted to wait.
pub(crate) type Outcome = Result<Option<LockGuard>>;

/// Whoever asked for a lock, as the keeper sees them: they are told one outcome, and may go away before that.
pub(crate) struct Caller {
    name: LockName,
    mode: Mode,
    shared: Arc<Shared>,
    outcome: Option<oneshot::Sender<Outcome>>,
    until: BootTime,
    /// While this is set, `until` does not apply.
    pub(crate) awaits_first_attempt: bool,
    next_report: BootTime,
}

/// Why a caller has stopped waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GaveUp {
    /// Its future was dropped.
    Gone,
    /// Its time for waiting is over.
    TimeIsUp,
    /// The client is being closed.
    Closing,
}

impl Caller {
    pub(crate) fn new(claim: &Claim, shared: Arc<Shared>, outcome: oneshot::Sender<Outcome>, until: BootTime) -> Self {
        let next_report = shared.clock.now() + WAITING_REPORT;
        let name = claim.name.clone();
        Self { name, mode: claim.mode, shared, outcome: Some(outcome), until, awaits_first_attempt: false, next_report }
    }

    fn deadline(&self) -> BootTime {
        if self.awaits_first_attempt { NEVER } else { self.until }
    }

    /// Tells the caller. False if the caller has gone: then the outcome is dropped.
    pub(crate) fn tell(&mut self, outcome: Outcome) -> bool {
        let Some(caller) = self.outcome.take().filter(|caller| !caller.is_closed()) else { return false };
        if let Err(error) = &outcome {
            let name = &self.name;
            match error.kind() {
                // The program has ended its client, and expects that.
                ErrorKind::Closed => {}
                // Many a program waits for a moment only, and has something else to do then.
                ErrorKind::Timeout => log_event!(INFO, "lock.not_acquired", %name, %error, "lock not acquired"),
                ErrorKind::Unavailable => self.shared.log.not_acquired(name, error),
                _ => log_event!(WARN, "lock.not_acquired", %name, %error, "lock not acquired"),
            }
        }
        self.shared.reply(caller, outcome)
    }

    /// Whether the caller has gone, or has been told.
    pub(crate) fn is_gone(&self) -> bool {
        self.outcome.as_ref().is_none_or(oneshot::Sender::is_closed)
    }

    /// Whether the caller has stopped waiting. `None` once it has been told.
    pub(crate) fn gave_up(&mut self) -> Option<GaveUp> {
        let now = self.shared.clock.now();
        if self.outcome.as_ref()?.is_closed() {
            return Some(GaveUp::Gone);
        }
        if self.shared.is_closing() {
            return Some(GaveUp::Closing);
        }
        if now >= self.deadline() {
            return Some(GaveUp::TimeIsUp);
        }
        if now >= self.next_report {
            self.next_report = now + WAITING_REPORT;
            self.log_waiting();
        }
        None
    }

    fn log_waiting(&self) {
        let name = &self.name;
        if let Some(error) = self.shared.queues.trouble(name) {
            log_event!(INFO, "lock.waiting", %name, %error, "waiting for the lock service");
        } else {
            let reason = self.shared.queues.describe_holder(name, self.mode);
            log_event!(INFO, "lock.waiting", %name, reason, "waiting for a lock");
        }
    }

    /// Resolves at `moment`, or earlier if the caller may have given up or somebody rang.
    pub(crate) async fn news(&mut self, alarm: &mut Alarm, moment: BootTime) {
        let deadline = self.deadline();
        let Some(outcome) = &mut self.outcome else { return alarm.at(moment).await };
        tokio::select! {
            biased;
            () = outcome.closed() => {}
            () = alarm.at(moment.min(deadline).min(self.next_report)) => {}
        }
    }

    /// Resolves when the caller stops waiting, and never once it has been told.
    pub(crate) async fn gives_up(&mut self, alarm: &mut Alarm) -> GaveUp {
        loop {
            if let Some(gave_up) = self.gave_up() {
                return gave_up;
            }
            self.news(alarm, NEVER).await;
        }
    }

    /// Tells the caller why it did not get the lock. `trouble` is the last error, if there was no answer.
    pub(crate) fn tell_why(&mut self, gave_up: GaveUp, trouble: Option<Error>) {
        let name = &self.name;
        let error = match (gave_up, trouble) {
            (GaveUp::Gone, _) => return self.outcome = None,
            (GaveUp::Closing, _) => Error::new(ErrorKind::Closed, format!("lock {name:?}: the client was closed")),
            (GaveUp::TimeIsUp, Some(trouble)) => trouble.in_context(format_args!("lock {name:?} not granted in time")),
            (GaveUp::TimeIsUp, None) => {
                let holder = self.shared.queues.describe_holder(name, self.mode);
                Error::new(ErrorKind::Timeout, format!("lock {name:?} not granted in time: {holder}"))
            }
        };
        self.tell(Err(error));
    }
}
