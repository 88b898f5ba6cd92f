//! Distinguishes a slow connection from one that may be dead.
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The timing of the responses on one connection.
#[derive(Debug)]
pub(crate) struct Liveness(watch::Sender<State>);

#[derive(Debug)]
struct State {
    last_response: Instant,
    last_latency: Duration,
    /// Whether a response is overdue, and none has arrived since.
    is_stalled: bool,
}

impl Liveness {
    pub(crate) fn new() -> Self {
        let state = State { last_response: Instant::now(), last_latency: Duration::ZERO, is_stalled: false };
        Self(watch::Sender::new(state))
    }

    /// Returns when the response to a request is expected, or the time of the last response if that is later.
    pub(crate) fn expected(&self, sent: Instant) -> Instant {
        let state = self.0.borrow();
        state.last_response.max(sent + state.last_latency)
    }

    pub(crate) fn has_responded_since(&self, moment: Instant) -> bool {
        self.0.borrow().last_response > moment
    }

    pub(crate) fn record_response(&self, sent: Instant) {
        let now = Instant::now();
        let next = State { last_response: now, last_latency: now - sent, is_stalled: false };
        self.0.send_if_modified(|state| std::mem::replace(state, next).is_stalled);
    }

    pub(crate) fn record_stall(&self) {
        self.0.send_modify(|state| state.is_stalled = true);
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.0.borrow().is_stalled
    }

    /// Waits until the connection is not stalled.
    pub(crate) async fn recovered(&self) {
        // This cannot fail while `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|state| !state.is_stalled).await;
    }
}
