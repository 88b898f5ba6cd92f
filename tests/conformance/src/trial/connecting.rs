//! Connects a client before a case starts a short lease or a short wait on it.
//!
//! A client connects during its first request, and both a lease and a wait count from before that request. When many
//! clients connect concurrently, that can take longer than the shortest TTL, even while connected clients are fast.
use std::time::Duration;

use lock_core::{Lock, LockClient, LockName, Result};

use crate::Trial;
use crate::suite::failure::is_expiry;
use crate::trial::client_checks::{LockChecks, ResultChecks};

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
    /// Returns the name of the lock that clients acquire to connect.
    pub(crate) fn connect_name(&self) -> LockName {
        self.name_with("/connect")
    }

    /// Connects `client` for locks with this TTL. A backend may open a session for each TTL.
    pub(crate) async fn connect(&self, client: &LockClient, ttl: Duration) {
        let lock = client.lock(self.connect_name().as_str()).ttl(ttl).wait(self.wait_limit());
        connect_with(&lock).await.succeeds();
    }

    /// Like [`lock`](Self::lock), with this TTL and on a client that is already connected.
    pub(crate) async fn connected_lock(&self, ttl: Duration) -> Lock {
        let client = self.client();
        self.connect(&client, ttl).await;
        self.lock_of(&client).ttl(ttl)
    }

    /// Like [`lock`](Self::lock), for use while another client holds the lock. It makes one refused attempt, so that
    /// the new client is already connected. Otherwise, a short wait could end in `Unavailable` instead of `Timeout`.
    pub(crate) async fn contended_lock(&self) -> Lock {
        let lock = self.lock();
        lock.is_refused().await;
        lock
    }
}
