//! Inspects and force-releases a case's lock, as an operator would.
use std::panic::Location;

use lock_core::{Backend, Claim, FencingToken, Holder, Release};
use tokio::time::sleep;

use crate::trial::instance::Instance;
use crate::{Contender, Trial};

impl Trial {
    /// Returns the holder of the case's lock, as the observer's `inspect` reports it.
    #[track_caller]
    pub(crate) fn holder(&self) -> impl Future<Output = Option<Holder>> {
        let at = Location::caller();
        async move {
            let call = |backend: Instance, claim: Claim| async move { backend.inspect(&claim.name).await };
            self.observer().call(at, "inspect", call).await.response
        }
    }

    /// Waits until the case's lock is held.
    pub(crate) async fn wait_until_held(&self) {
        while self.holder().await.is_none() {
            sleep(self.ttl() / 20).await;
        }
    }

    /// Force-releases the case's lock. If `only` is set, the lock is released only if its holder has that token.
    #[track_caller]
    pub(crate) fn force_releases(&self, only: Option<FencingToken>) -> impl Future<Output = Release> {
        let at = Location::caller();
        async move {
            let call = |backend: Instance, claim: Claim| async move { backend.force_release(&claim.name, only).await };
            self.observer().call(at, "force_release", call).await.response
        }
    }

    /// Returns a client that inspects and force-releases locks, but never acquires one.
    fn observer(&self) -> Contender {
        Contender::new(self, "observer".to_owned(), self.observer_backend(), self.name.clone())
    }
}
