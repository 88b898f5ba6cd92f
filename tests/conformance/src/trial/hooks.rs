//! Runs the service's hooks, which bypass the backend. A case must declare each hook that it uses as a
//! [`Need`](crate::Need).
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use lock_core::LockClient;
use lock_core::internal::lock;

use crate::suite::failure::AttemptFailure;
use crate::suite::network::Link;
use crate::suite::service::Entry;
use crate::trial::instance::Instance;
use crate::trial::timing::valid_until;
use crate::{Contender, Trial};

pub(crate) const UNDECLARED_HOOK: &str = "the case uses a hook that it does not declare as a need";

impl Trial {
    /// Deletes the holder of the case's lock from the service. The holder's TTL must be at least [`Self::double_ttl`].
    pub(crate) async fn evict_holder(&self) {
        self.monitor.allow_losses();
        let service = Arc::clone(&self.service);
        let name = self.name().clone();
        let eviction = tokio::spawn(async move { (service.evict.as_ref().expect(UNDECLARED_HOOK))(name).await });
        if let Err(error) = eviction.await {
            // The hook is allowed to panic if the lease expired before the hook ran. So retry the case if the attempt
            // has lasted long enough for the lease to have expired.
            let is_retryable = self.clock().now() >= valid_until(self.call_log().start(), self.double_ttl());
            resume_unwind(Box::new(AttemptFailure { is_retryable, ..AttemptFailure::from(error.into_panic()) }));
        }
    }

    /// Returns the entries that the service stores for the case's lock.
    pub(crate) async fn entries(&self) -> Vec<Entry> {
        (self.service().look.as_ref().expect(UNDECLARED_HOOK))(self.name().clone()).await
    }

    /// Crashes the service, restarts it, and waits for the end of any lock delay.
    pub(crate) async fn restart_service(&self) {
        self.monitor.allow_losses();
        let start = self.clock().now();
        (self.service().restart.as_ref().expect(UNDECLARED_HOOK))(()).await;
        *lock(&self.restart_duration) = Some(self.clock().now().since(start));
        self.outlast_lock_delay().await;
    }

    /// Returns how long the last restart took, if there was one.
    pub(crate) fn restart_duration(&self) -> Option<Duration> {
        *lock(&self.restart_duration)
    }

    /// Returns a backend instance that reaches the service over a dedicated link, and that link. The caller has to
    /// close the instance.
    pub(crate) fn backend_over_link(&self) -> (Instance, Link) {
        let (backend, link) = (self.service().link.as_ref().expect(UNDECLARED_HOOK))(self.next_clock_offset());
        (backend.with_monitor(&self.monitor), link)
    }

    /// Returns a contender for the case's lock, and the dedicated link over which it reaches the service.
    pub(crate) fn contender_over_link(&self) -> (Contender, Link) {
        let (backend, link) = self.backend_over_link();
        self.cleanup.add_backend(&backend);
        (Contender::new(self, self.next_contender_label(), backend, self.name().clone()), link)
    }

    /// Returns a client, and the dedicated link over which it reaches the service. The client's operation timeout is
    /// [`op_timeout`](Self::op_timeout). The client is closed when the case ends.
    pub(crate) fn client_over_link(&self) -> (LockClient, Link) {
        let (backend, link) = self.backend_over_link();
        let client = self.builder(backend).op_timeout(self.op_timeout()).build();
        self.close_client_at_end(&client);
        (client, link)
    }
}
