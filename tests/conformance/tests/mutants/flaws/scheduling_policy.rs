//! The backend waits, retries, extends or connects on its own schedule.
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_core::{Attempt, Backend, Capabilities, Claim, Error, ErrorKind, Extension, Result, async_trait};
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::mutant::{Flaw, mutants};
use crate::remote::Remote;

mutants! {
    WaitsForTheLock: "9_no_policy::a_refusal_does_not_wait_for_the_lock",
    AsksOnItsOwn: "9_no_policy::a_waiter_gets_nothing_without_asking_again",
    ExtendsOnItsOwn: "9_no_policy::an_idle_backend_extends_nothing",
    NeedsARuntimeToBeMade: "9_no_policy::a_backend_can_be_made_and_dropped_outside_any_runtime",
    PromisesWhatItFindsOut: "9_no_policy::every_instance_promises_the_same",
}

/// A blocking call of the service, with a limit of ten seconds.
#[derive(Clone, Default)]
struct WaitsForTheLock;

#[async_trait]
impl Flaw for WaitsForTheLock {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        for _ in 0..100 {
            if let granted @ Attempt::Granted(_) = sound.try_acquire(claim).await? {
                return Ok(granted);
            }
            sleep(Duration::from_millis(100)).await;
        }
        sound.try_acquire(claim).await
    }
}

/// A client of the service that goes on asking for whoever is in its queue.
#[derive(Clone, Default)]
struct AsksOnItsOwn;

#[async_trait]
impl Flaw for AsksOnItsOwn {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = sound.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Contended(_)) && claim.may_queue {
            let (sound, claim) = (sound.clone(), claim.clone());
            tokio::spawn(async move {
                for _ in 0..10 {
                    sleep(claim.ttl / 3).await;
                    let _ = sound.try_acquire(&claim).await;
                }
            });
        }
        Ok(attempt)
    }
}

/// A client of the service that keeps its sessions alive.
#[derive(Clone, Default)]
struct ExtendsOnItsOwn;

#[async_trait]
impl Flaw for ExtendsOnItsOwn {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = sound.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Granted(_)) {
            let (sound, claim) = (sound.clone(), claim.clone());
            tokio::spawn(async move {
                while let Ok(Extension::Extended { .. }) = sound.extend(&claim).await {
                    sleep(claim.ttl / 3).await;
                }
            });
        }
        Ok(attempt)
    }
}

/// Its connections belong to the runtime that it was made on.
#[derive(Clone, Default)]
struct NeedsARuntimeToBeMade(Option<Handle>);

#[async_trait]
impl Flaw for NeedsARuntimeToBeMade {
    fn opened(&self) -> Self {
        Self(Handle::try_current().ok())
    }

    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        match &self.0 {
            Some(_) => sound.try_acquire(claim).await,
            None => Err(Error::new(ErrorKind::Unavailable, "there was no runtime to connect on")),
        }
    }
}

/// Its limits are those of the server that it has reached.
#[derive(Clone, Default)]
struct PromisesWhatItFindsOut(Arc<AtomicU32>, Duration);

impl Flaw for PromisesWhatItFindsOut {
    fn opened(&self) -> Self {
        let found = self.0.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(&self.0), Duration::from_millis(10) * (found + 1))
    }

    fn promises(&self, mut sound: Capabilities) -> Capabilities {
        sound.ttl_min = self.1;
        sound
    }
}
