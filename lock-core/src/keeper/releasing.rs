use std::sync::Arc;
use std::time::Duration;

use super::Keeper;
use super::shared::jittered;
use crate::telemetry::{Operation, log_event};
use crate::{Claim, FencingToken, Lease, Release, Result, TtlPer};

/// The first pause between two tries to release, doubled up to [`PAUSE_MAX`].
const PAUSE: Duration = Duration::from_millis(50);

/// The longest pause between two tries to release. After an outage, a lock may be released this much late.
const PAUSE_MAX: Duration = Duration::from_secs(1);

impl Keeper {
    /// Gives back whatever the claim may have at the service, and tells those who wait for that.
    ///
    /// It is repeated until the service has answered, or until the grant has ended by itself.
    pub(super) async fn release(&mut self, lease: Option<&Lease>) {
        let shared = Arc::clone(&self.shared);
        let clock = &shared.clock;
        let mut pause = PAUSE;
        self.kept.begin_cleanup();
        loop {
            let request = self.metrics.begin_request(Operation::Release);
            let limit = shared.call_timeout();
            let released = shared.call(&mut self.alarm.timer, limit, shared.backend.release(&self.claim)).await;
            request.finish(&released);
            if lease.is_some() {
                // Whatever the service said: the next one in the queue asks for itself.
                let outage = released.as_ref().err().filter(|error| error.kind().is_transient());
                self.ticket.leave_with(outage);
            }
            let is_done = match &released {
                Ok(_) => true,
                Err(error) => {
                    self.note_error(error);
                    // A grant that belongs to a session lives as long as the session.
                    let is_over = clock.now() >= self.free_by && self.shared.capabilities.ttl_per == TtlPer::Claim;
                    error.kind().is_an_answer() || is_over
                }
            };
            self.log_release(&released, is_done);
            let released =
                released.map_err(|error| error.in_context(format_args!("release of lock {:?}", self.claim.name)));
            if let Some(lease) = lease {
                lease.note_release(&released);
                lease.commands.take_releases().for_each(|sender| _ = shared.reply(sender, released.clone()));
            }
            if is_done {
                self.traces = released.is_err();
                return;
            }
            let backoff = jittered(pause);
            let delay = released.err().map_or(backoff, |error| error.retry_delay(backoff));
            let again = clock.now() + delay.clamp(PAUSE / 2, self.claim.ttl.max(PAUSE_MAX));
            pause = PAUSE_MAX.min(pause * 2);
            // Somebody may be waiting for it now.
            while clock.now() < again && !lease.is_some_and(|lease| lease.commands.are_waiting()) {
                self.alarm.at(again).await;
            }
        }
    }

    /// Releases the claim after a panic of the backend: a grant that belongs to a session would otherwise last as long
    /// as the client's other locks. It waits for the lease's deadline, since the holder may still be working.
    pub(super) async fn release_after_panic(&mut self) {
        let deadline = self.ticket.lease().map(|lease| lease.deadline());
        self.claim.unsure = true;
        self.note_call(self.longest_pending);
        self.ticket.leave();
        while let Some(deadline) = deadline.filter(|at| self.shared.clock.now() < *at && !self.shared.is_closing()) {
            self.alarm.at(deadline).await;
        }
        self.release(None).await;
    }

    fn log_release(&self, response: &Result<Release>, is_final: bool) {
        let Claim { name, owner, token, .. } = &self.claim;
        match response {
            Ok(_) => self.shared.log.request_succeeded(),
            Err(error) => self.shared.log.release_failed(&self.claim, error, !is_final),
        }
        if let Ok(Release::Released) = response {
            log_event!(DEBUG, "lock.released", %name, %owner, token = token.map(FencingToken::as_u64), "lock released");
        }
    }
}
