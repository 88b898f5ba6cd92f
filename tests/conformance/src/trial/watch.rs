//! Hints that have to come.
use std::panic::Location;
use std::pin::pin;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Extension, Grant, Watching};
use tokio::time::{sleep, timeout};

use crate::Contender;
use crate::suite::failure::{CallSite, Evidence, fail};
use crate::trial::instance::Instance;

/// As in the core, so that a watch that keeps returning does not cause a storm of requests.
const BETWEEN_ASKS: Duration = Duration::from_millis(50);

impl Contender {
    /// Watches, and is called before long.
    #[track_caller]
    pub(crate) fn is_notified(&mut self, what: Watching) -> impl Future<Output = ()> {
        self.watch(Location::caller(), what)
    }

    /// Watches and asks when it is called, as often as it takes, until it is granted the lock.
    #[track_caller]
    pub(crate) fn acquires_when_notified(&mut self) -> impl Future<Output = Grant> {
        let at = Location::caller();
        async move {
            loop {
                self.watch(at, Watching::Turn).await;
                if let Attempt::Granted(grant) = self.ask(at).await.response {
                    return grant;
                }
                sleep(BETWEEN_ASKS).await;
            }
        }
    }

    /// Watches and extends when it is called, as often as it takes, until its grant is gone.
    #[track_caller]
    pub(crate) fn is_notified_of_loss(&mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            loop {
                self.watch(at, Watching::Grant).await;
                if self.ask_to_extend(at).await.response == Extension::Lost {
                    return;
                }
                sleep(BETWEEN_ASKS).await;
            }
        }
    }

    /// Watches for its turn for this long, and gives up. True if it was called before.
    pub(crate) async fn watches_for(&self, time: Duration) -> bool {
        let begin = self.trial().clock().now();
        let called = timeout(time, self.backend().watch(&self.claim(), Watching::Turn)).await.is_ok();
        let told = if called { "()" } else { "(cancelled)" };
        self.tells(begin, "watch(Turn)", &format_args!("{told}"), self.trial().clock().now().since(begin));
        called
    }

    /// Watches until it is called. To wait in vain proves nothing by itself: what asking shows in the meantime does.
    async fn watch(&mut self, at: CallSite, what: Watching) {
        let call = match what {
            Watching::Grant => "watch(Grant)",
            _ => "watch(Turn)",
        };
        let (backend, claim, patience) = (self.backend(), self.claim(), self.trial().wait_limit());
        let (clock, begin) = (self.trial().clock().clone(), self.trial().clock().now());
        let mut watch = pin!(backend.watch(&claim, what));
        if timeout(patience, &mut watch).await.is_ok() {
            self.tells(begin, call, &(), clock.now().since(begin));
            return;
        }
        self.tells(begin, call, &format_args!("(no response)"), clock.now().since(begin));
        // It may have come about only now: then the watch has as long again to tell it.
        let has_come = self.sees_what_it_watches_for(at, what).await;
        if has_come && timeout(patience, &mut watch).await.is_ok() {
            return;
        }
        let silence = format!("{self}: {call} did not return within {:.0?}", clock.now().since(begin));
        if has_come && what == Watching::Grant {
            fail(at, Evidence::Answer, format!("{silence}, although extend returned Lost {patience:.0?} ago"));
        }
        if has_come && let granted @ Attempt::Granted(_) = self.ask(at).await.response {
            let free = format!("the lock was free {patience:.0?} ago");
            fail(at, Evidence::Answer, format!("{silence}, although {free} and a retry returned {granted:?}"));
        }
        fail(at, Evidence::Silence, silence)
    }

    async fn sees_what_it_watches_for(&mut self, at: CallSite, what: Watching) -> bool {
        if what == Watching::Grant {
            return self.ask_to_extend(at).await.response == Extension::Lost;
        }
        let inspect = |backend: Instance, claim: Claim| async move { backend.inspect(&claim.name).await };
        self.call(at, "inspect", inspect).await.response.is_none()
    }
}
