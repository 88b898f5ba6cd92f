//! Checks that a backend's `watch` notifies a contender.
use std::panic::Location;
use std::pin::{Pin, pin};
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Extension, Grant, Watching};
use tokio::time::{sleep, timeout};

use crate::Contender;
use crate::suite::failure::{CallSite, Evidence, ensure, fail};
use crate::trial::instance::Instance;

/// The delay between a notification that led nowhere and the next watch. lock-core has such a delay too. Without it, a
/// watch that keeps returning immediately would cause a storm of requests.
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long a watch has to stay pending while nothing happens. This duration is not multiplied by the time scale,
/// because Redis forgets a waiter that sends no request for 6 s.
pub(crate) const IDLE_TIME: Duration = Duration::from_secs(3);

impl Contender {
    /// Watches, and expects a notification within the wait limit.
    #[track_caller]
    pub(crate) fn is_notified(&mut self, what: Watching) -> impl Future<Output = ()> {
        self.watch(Location::caller(), what)
    }

    /// Requests the lock after each notification, until it is granted.
    #[track_caller]
    pub(crate) fn acquires_when_notified(&mut self) -> impl Future<Output = Grant> {
        let at = Location::caller();
        async move {
            loop {
                self.watch(at, Watching::Turn).await;
                if let Attempt::Granted(grant) = self.request_acquire(at).await.response {
                    return grant;
                }
                sleep(MIN_RETRY_INTERVAL).await;
            }
        }
    }

    /// Extends the grant after each notification, until the response is `Lost`.
    #[track_caller]
    pub(crate) fn is_notified_of_loss(&mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            loop {
                self.watch(at, Watching::Grant).await;
                if self.request_extend(at).await.response == Extension::Lost {
                    return;
                }
                sleep(MIN_RETRY_INTERVAL).await;
            }
        }
    }

    /// Watches for this contender's turn, for at most `time`. Returns whether the contender was notified.
    pub(crate) async fn watches_for(&self, time: Duration) -> bool {
        let start = self.trial().clock().now();
        let notified = timeout(time, self.backend().watch(&self.claim(), Watching::Turn)).await.is_ok();
        let result = if notified { "()" } else { "(cancelled)" };
        self.log_call(start, "watch(Turn)", &format_args!("{result}"), self.trial().clock().now().since(start));
        notified
    }

    /// Checks that an idle watch still notifies. Starts watches until one stays pending for [`IDLE_TIME`], then runs
    /// `event` and expects that watch to return. The watches before that one are allowed to return early.
    pub(crate) async fn is_notified_after_idling(&mut self, what: Watching, event: impl Future<Output = ()>) {
        let at = Location::caller();
        let t = self.trial().clone();
        let deadline = t.clock().now() + t.wait_limit();
        let backend = self.backend();
        loop {
            let claim = self.claim();
            let start = t.clock().now();
            let mut watch = pin!(backend.watch(&claim, what));
            if timeout(IDLE_TIME, &mut watch).await.is_err() {
                // Keep polling the watch while `event` runs, since the watch may hold a connection.
                tokio::join!(self.wait_for_notification(at, what, watch), event);
                return;
            }
            let lasted = t.clock().now().since(start);
            self.log_call(start, call_name(what), &(), lasted);
            ensure!(
                t.clock().now() < deadline,
                "{self}: nothing changed, but no watch lasted for {IDLE_TIME:?}; the last returned after {lasted:.1?}"
            );
            sleep(MIN_RETRY_INTERVAL).await;
            if what == Watching::Turn {
                self.is_refused().await;
            }
        }
    }

    async fn watch(&mut self, at: CallSite, what: Watching) {
        let backend = self.backend();
        let claim = self.claim();
        self.wait_for_notification(at, what, pin!(backend.watch(&claim, what))).await;
    }

    /// Waits for `watch` to return, and fails the case if it does not.
    ///
    /// A timeout alone does not prove that the backend missed a notification. After a timeout, this method therefore
    /// checks the lock's state to find out whether the watched event has occurred.
    async fn wait_for_notification(&mut self, at: CallSite, what: Watching, mut watch: Pin<&mut impl Future>) {
        let call = call_name(what);
        let limit = self.trial().wait_limit();
        let clock = self.trial().clock().clone();
        let start = self.trial().clock().now();
        if timeout(limit, &mut watch).await.is_ok() {
            self.log_call(start, call, &(), clock.now().since(start));
            return;
        }
        self.log_call(start, call, &format_args!("(no response)"), clock.now().since(start));
        // The event may have occurred only just now, so give the watch another full wait limit to report it.
        let has_occurred = self.event_has_occurred(at, what).await;
        if has_occurred && timeout(limit, &mut watch).await.is_ok() {
            return;
        }
        let message = format!("{self}: {call} did not return within {:.0?}", clock.now().since(start));
        if !has_occurred {
            fail(at, Evidence::Silence, message);
        }
        if what == Watching::Grant {
            fail(at, Evidence::Answer, format!("{message}, although extend returned Lost {limit:.0?} ago"));
        }
        let retry = self.request_acquire(at).await.response;
        if matches!(retry, Attempt::Granted(_)) {
            let explained =
                format!("{message}, although the lock was free {limit:.0?} ago and a retry returned {retry:?}");
            fail(at, Evidence::Answer, explained);
        }
        fail(at, Evidence::Silence, message)
    }

    /// Returns whether the watched event has occurred: the grant is lost (`Grant`), or the lock is free (`Turn`).
    async fn event_has_occurred(&mut self, at: CallSite, what: Watching) -> bool {
        if what == Watching::Grant {
            return self.request_extend(at).await.response == Extension::Lost;
        }
        let inspect = |backend: Instance, claim: Claim| async move { backend.inspect(&claim.name).await };
        self.call(at, "inspect", inspect).await.response.is_none()
    }
}

fn call_name(what: Watching) -> &'static str {
    match what {
        Watching::Grant => "watch(Grant)",
        _ => "watch(Turn)",
    }
}
