//! Connects a client before a case depends on how fast it is.
//!
//! A client connects during its first request, and both a lease and a wait count from before that request. When many
//! clients connect concurrently, that can take longer than the shortest TTL, even while connected clients are fast. A
//! correct backend could then fail a case, and a check that has to happen during a lease could come too late.
//!
//! A client connects by acquiring and releasing another lock. It uses the TTL of its later requests, since a backend
//! may open a session for each TTL.
use std::panic::Location;
use std::time::Duration;

use lock_core::{Backend, Lock, LockClient, LockName, Result};

use crate::suite::failure::is_expiry;
use crate::trial::client_checks::{LockChecks, fail_unexpected};
use crate::{Contender, Trial};

/// Acquires and releases `lock`, only so that its client is connected. The lease may expire meanwhile.
pub(crate) async fn connect_with(lock: &Lock) -> Result<()> {
    match lock.acquire().await {
        Ok(guard) => {
            // The result does not matter, since no case checks this lock.
            let _ = guard.release().await;
            Ok(())
        }
        Err(error) if is_expiry(&error) => Ok(()),
        Err(error) => Err(error),
    }
}

impl Trial {
    /// Returns the lock that clients acquire to connect. There is none before version 9, since connecting first makes
    /// some cases stricter.
    pub(crate) fn connect_name(&self) -> Option<LockName> {
        if self.version >= 9 { Some(self.name_with("/connect")) } else { None }
    }

    /// Connects `client` for locks with this TTL.
    #[track_caller]
    pub(crate) fn connect(&self, client: &LockClient, ttl: Duration) -> impl Future<Output = ()> + use<> {
        let at = Location::caller();
        let lock = self.connect_name().map(|name| client.lock(name.as_str()).ttl(ttl).wait(self.wait_limit()));
        async move {
            if let Some(lock) = lock
                && let failed @ Err(_) = connect_with(&lock).await
            {
                fail_unexpected(at, "a new client to acquire a lock", &failed);
            }
        }
    }

    /// Connects the backend that [`holder`](Self::holder) uses.
    pub(crate) async fn connect_observer(&self) {
        if self.connect_name().is_some() {
            self.holder().await;
        }
    }

    /// Like [`lock`](Self::lock), with this TTL and on a client that is already connected.
    #[track_caller]
    pub(crate) fn connected_lock(&self, ttl: Duration) -> impl Future<Output = Lock> {
        let client = self.client();
        let connecting = self.connect(&client, ttl);
        async move {
            connecting.await;
            self.lock_of(&client).ttl(ttl)
        }
    }

    /// Like [`lock`](Self::lock), for use while another client holds the lock. It makes one refused attempt, so that
    /// the new client is already connected. Otherwise, a short wait could end in `Unavailable` instead of `Timeout`.
    pub(crate) async fn contended_lock(&self) -> Lock {
        let lock = self.lock();
        lock.is_refused().await;
        lock
    }
}

impl Contender {
    /// Returns this contender once its backend is connected.
    #[track_caller]
    pub(crate) fn connected(self) -> impl Future<Output = Self> {
        let at = Location::caller();
        async move {
            let t = self.trial();
            let Some(name) = t.connect_name() else { return self };
            let mut sibling = self.sibling_for(&name).with_ttl(self.claim().ttl);
            sibling.request_acquire(at).await;
            // The result does not matter, since no case checks this lock.
            let _ = t.wait_for(self.backend().release(&sibling.claim()), "a release").await;
            self
        }
    }
}
