//! Sends a contender's requests, with a timeout, and logs them.
use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::{BootTime, Claim, ErrorKind, Result};
use tokio::time::timeout;

use super::{Contender, Timed};
use crate::suite::failure::{CallSite, Evidence, fail, fail_with_error};
use crate::trial::client_checks::SLOW_RESPONSE;
use crate::trial::instance::Instance;
use crate::trial::timing::EARLIEST_RETRY;

impl Contender {
    /// Makes one call, and fails the case if it returns an error.
    pub(crate) async fn call<T, F>(
        &self,
        at: CallSite,
        operation: &str,
        call: impl Fn(Instance, Claim) -> F,
    ) -> Timed<T>
    where
        T: fmt::Debug,
        F: Future<Output = Result<T>>,
    {
        let timed = self.send(at, operation, call).await;
        self.expect_success(at, operation, timed)
    }

    pub(super) fn expect_success<T>(&self, at: CallSite, operation: &str, timed: Timed<Result<T>>) -> Timed<T> {
        match timed.response {
            Ok(response) => Timed { response, sent: timed.sent, received: timed.received },
            Err(error) => {
                let message = format!("{self} expected {operation} to succeed, got error {:?}: {error}", error.kind());
                // A slow machine does not explain a quick error, so such an error fails the case without a retry. A
                // call is not quick if it took as long as the TTL, because a grant may have expired in that time.
                if timed.received.since(timed.sent) < SLOW_RESPONSE.min(self.claim.ttl) {
                    fail(at, Evidence::Answer, message);
                }
                fail_with_error(error.kind(), at, message)
            }
        }
    }

    /// Makes one call and logs it. Fails the case if there is no response within the wait limit.
    pub(super) async fn send<T, F>(
        &self,
        at: CallSite,
        operation: &str,
        call: impl Fn(Instance, Claim) -> F,
    ) -> Timed<Result<T>>
    where
        T: fmt::Debug,
        F: Future<Output = Result<T>>,
    {
        let mut claim = self.claim.clone();
        loop {
            let sent = self.trial.clock().now();
            let response = timeout(self.trial.wait_limit(), call(self.backend.clone(), claim.clone())).await;
            let received = self.trial.clock().now();
            let elapsed = received.since(sent);
            let Ok(response) = response else {
                self.log_call(sent, operation, &format_args!("(no response)"), elapsed);
                let message = format!("{self} got no response to {operation} within {elapsed:.1?}");
                fail(at, Evidence::Silence, message);
            };
            match &response {
                Ok(response) => self.log_call(sent, operation, response, elapsed),
                Err(error) => {
                    self.log_call(sent, operation, &format_args!("{:?}: {error}", error.kind()), elapsed);
                    // An earlier cancelled call may have broken the connection, so each cancellation allows one retry.
                    if error.kind() == ErrorKind::Unavailable && self.trial.retries_after_cancellation() {
                        let may_retry = self.backend.take_cancellation();
                        if may_retry {
                            claim.unsure = true;
                            continue;
                        }
                    }
                }
            }
            return Timed { response, sent, received };
        }
    }

    /// Logs a call, and remembers whether it was slow enough to be resent.
    pub(crate) fn log_call(&self, sent: BootTime, operation: &str, response: &dyn fmt::Debug, elapsed: Duration) {
        if elapsed >= EARLIEST_RETRY {
            self.may_have_resent.store(true, Ordering::Relaxed);
        }
        self.trial.call_log().record(sent, &self.label, operation, response, elapsed);
    }
}
