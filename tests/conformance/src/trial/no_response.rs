//! Checks calls that are made during a network fault: they must stay pending or return `Unavailable`.
use std::fmt;
use std::panic::Location;

use lock_core::{Backend, Claim, ErrorKind, Result};
use tokio::time::timeout;

use crate::Contender;
use crate::suite::failure::{Evidence, fail};
use crate::trial::instance::Instance;

impl Contender {
    #[track_caller]
    pub(crate) fn acquire_gets_no_response(&mut self) -> impl Future<Output = ()> {
        self.gets_no_response("try_acquire", |backend, claim| async move { backend.try_acquire(&claim).await })
    }

    #[track_caller]
    pub(crate) fn extend_gets_no_response(&mut self) -> impl Future<Output = ()> {
        self.gets_no_response("extend", |backend, claim| async move { backend.extend(&claim).await })
    }

    #[track_caller]
    pub(crate) fn release_gets_no_response(&mut self) -> impl Future<Output = ()> {
        self.gets_no_response("release", |backend, claim| async move { backend.release(&claim).await })
    }

    #[track_caller]
    fn gets_no_response<T, F>(
        &mut self,
        what: &str,
        call: impl FnOnce(Instance, Claim) -> F,
    ) -> impl Future<Output = ()>
    where
        T: fmt::Debug,
        F: Future<Output = Result<T>>,
    {
        let at = Location::caller();
        async move {
            self.mark_in_doubt();
            let limit = self.trial().ttl();
            let start = self.trial().clock().now();
            let result = timeout(limit, call(self.backend(), self.claim())).await;
            let elapsed = self.trial().clock().now().since(start);
            let Ok(response) = result else {
                self.log_call(start, what, &format_args!("(no response)"), elapsed);
                return;
            };
            let actual = match &response {
                Ok(value) => format!("{value:?}"),
                Err(error) => format!("{:?}: {error}", error.kind()),
            };
            self.log_call(start, what, &format_args!("{actual}"), elapsed);
            let is_unavailable = response.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
            if !is_unavailable {
                let message = format!("{self} expected Unavailable from {what} during a network fault, got {actual}");
                fail(at, Evidence::Answer, message);
            }
        }
    }
}
