//! What a case can do to the service behind the backend's back, if its [`Need`](crate::Need)s include the hook.
use std::panic::resume_unwind;
use std::sync::Arc;

use lock_core::LockClient;

use crate::suite::failure::AttemptFailure;
use crate::suite::service::{Entry, Link};
use crate::trial::instance::Instance;
use crate::{Contender, Trial};

/// The case uses a hook that is not among its needs.
const NEEDED: &str = "the case uses a hook that it does not declare as a need";

impl Trial {
    /// The service forgets who holds the case's lock. The holder's TTL must be at least [`Self::double_ttl`].
    pub(crate) async fn evict_holder(&self) {
        let (service, name) = (Arc::clone(&self.service), self.name().clone());
        let eviction = tokio::spawn(async move { (service.evict.as_ref().expect(NEEDED))(name).await });
        if let Err(error) = eviction.await {
            // The hook may panic if the lease has expired first.
            let is_retryable = self.clock().now() >= self.valid_until(self.story().begin(), self.double_ttl());
            resume_unwind(Box::new(AttemptFailure { is_retryable, ..AttemptFailure::from(error.into_panic()) }));
        }
    }

    /// What the service itself keeps of the case's lock.
    pub(crate) async fn entries(&self) -> Vec<Entry> {
        (self.service().look.as_ref().expect(NEEDED))(self.name().clone()).await
    }

    /// The service crashes and comes again.
    pub(crate) async fn restart_service(&self) {
        (self.service().restart.as_ref().expect(NEEDED))(()).await;
    }

    /// Returns a backend instance that reaches the service over a separate network. The caller has to close it.
    pub(crate) fn backend_over_link(&self) -> (Instance, Link) {
        (self.service().link.as_ref().expect(NEEDED))(self.next_machine())
    }

    /// A contender for the case's lock that reaches the service over a network of its own.
    pub(crate) fn contender_over_link(&self) -> (Contender, Link) {
        let (backend, link) = self.backend_over_link();
        self.cleanup.add_backend(&backend);
        (Contender::new(self, self.next_contender(), backend, self.name().clone()), link)
    }

    /// A client that reaches the service over a network of its own, with [`op_timeout`](Self::op_timeout). It is closed when
    /// the case ends.
    pub(crate) fn client_over_link(&self) -> (LockClient, Link) {
        let (backend, link) = self.backend_over_link();
        let client = self.builder(backend).op_timeout(self.op_timeout()).build();
        self.close_client_at_end(&client);
        (client, link)
    }
}
