use std::panic::Location;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{BootTime, FencingToken};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::Trial;
use crate::process::inbox::{Inbox, lock};
use crate::process::protocol::Response;
use crate::suite::failure::{CallSite, Evidence, fail, fail_with_error, is_expiry, too_slow};

/// An order that was given.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub(super) trial: Trial,
    pub(super) who: String,
    pub(super) what: &'static str,
    pub(super) sent: BootTime,
    pub(super) answers: mpsc::UnboundedReceiver<Response>,
    pub(super) heard: Arc<Mutex<Inbox>>,
    /// How long to wait for an answer.
    pub(super) patience: Duration,
}

impl PendingRequest {
    /// It takes long, even on a machine that is not busy.
    pub(crate) fn with_timeout(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Waits until the service knows of the claim, which waits.
    #[track_caller]
    pub(crate) fn waits(&mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            match self.response(at).await {
                Response::Waits => {}
                other => self.fail(at, "to wait", &other),
            }
        }
    }

    /// Waits for the lock.
    #[track_caller]
    pub(crate) fn wait_for_grant(self) -> impl Future<Output = FencingToken> {
        self.gets_the_lock_at(Location::caller())
    }

    pub(crate) async fn gets_the_lock_at(mut self, at: CallSite) -> FencingToken {
        loop {
            match self.response(at).await {
                Response::Waits => {}
                Response::Granted { token } => return token,
                // The lease was over before anybody came to take it.
                Response::Failed { kind, message } if is_expiry(kind, &message) => too_slow(message),
                other => self.fail(at, "to be granted the lock", &other),
            }
        }
    }

    /// It was asked how it stands with the lock, and says that it has lost it.
    #[track_caller]
    pub(crate) fn reports_lost(mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            let answer = self.response(at).await;
            if answer != (Response::Stands { is_held: false, is_lost: true }) {
                self.fail(at, "to detect that its lock is lost", &answer);
            }
        }
    }

    /// It has no end, and does it until `event` comes.
    #[track_caller]
    pub(crate) fn runs_until(mut self, event: impl Future<Output = ()>) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            tokio::select! {
                biased;
                () = event => {}
                answer = self.response(at) => self.fail(at, "to keep running", &answer),
            }
        }
    }

    /// Checks that an order that has no end has not failed.
    #[track_caller]
    pub(crate) fn ensure_pending(&mut self) {
        if let Ok(answer) = self.answers.try_recv() {
            self.fail(Location::caller(), "to keep running", &answer);
        }
    }

    /// The next answer.
    pub(crate) async fn response(&mut self, at: CallSite) -> Response {
        let answer = timeout(self.patience, self.answers.recv()).await;
        let took = self.trial.clock().now().since(self.sent);
        match answer {
            Ok(Some(answer)) => {
                self.trial.story().tell(self.sent, &self.who, self.what, &answer, took);
                answer
            }
            Ok(None) => {
                let end = lock(&self.heard).close_reason.clone().unwrap_or_else(|| "the process exited".to_owned());
                fail(at, Evidence::Panic, format!("{} did not respond to {}: {end}", self.who, self.what))
            }
            Err(_) => {
                let message = format!("{} did not respond to {} within {took:.1?}", self.who, self.what);
                fail(at, Evidence::Silence, message)
            }
        }
    }

    pub(crate) fn fail(&self, at: CallSite, expected: &str, came: &Response) -> ! {
        let message = format!("{} expected {expected}, got {came:?}", self.who);
        match came {
            Response::Failed { kind, .. } => fail_with_error(*kind, at, message),
            _ => fail(at, Evidence::Answer, message),
        }
    }
}
