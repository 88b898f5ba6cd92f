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
    RetriesInTheBackground: "9_no_policy::a_waiter_gets_nothing_without_asking_again",
    ExtendsInTheBackground: "9_no_policy::an_idle_backend_extends_nothing",
    RequiresARuntimeAtConstruction: "9_no_policy::a_backend_can_be_made_and_dropped_outside_any_runtime",
    ReportsCapabilitiesPerServer: "9_no_policy::every_instance_promises_the_same",
}

/// It uses the service's blocking acquire, with a timeout of ten seconds.
#[derive(Clone, Default)]
struct WaitsForTheLock;

#[async_trait]
impl Flaw for WaitsForTheLock {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        for _ in 0..100 {
            if let granted @ Attempt::Granted(_) = remote.try_acquire(claim).await? {
                return Ok(granted);
            }
            sleep(Duration::from_millis(100)).await;
        }
        remote.try_acquire(claim).await
    }
}

/// Its client library keeps retrying for every queued claim.
#[derive(Clone, Default)]
struct RetriesInTheBackground;

#[async_trait]
impl Flaw for RetriesInTheBackground {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Contended(_)) && claim.may_queue {
            let remote = remote.clone();
            let claim = claim.clone();
            tokio::spawn(async move {
                for _ in 0..10 {
                    sleep(claim.ttl / 3).await;
                    let _ = remote.try_acquire(&claim).await;
                }
            });
        }
        Ok(attempt)
    }
}

/// Its client library keeps sessions alive automatically.
#[derive(Clone, Default)]
struct ExtendsInTheBackground;

#[async_trait]
impl Flaw for ExtendsInTheBackground {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Granted(_)) {
            let remote = remote.clone();
            let claim = claim.clone();
            tokio::spawn(async move {
                while let Ok(Extension::Extended { .. }) = remote.extend(&claim).await {
                    sleep(claim.ttl / 3).await;
                }
            });
        }
        Ok(attempt)
    }
}

/// Its connections belong to the runtime on which it was constructed.
#[derive(Clone, Default)]
struct RequiresARuntimeAtConstruction {
    runtime: Option<Handle>,
}

#[async_trait]
impl Flaw for RequiresARuntimeAtConstruction {
    fn new_instance(&self) -> Self {
        Self { runtime: Handle::try_current().ok() }
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        match &self.runtime {
            Some(_) => remote.try_acquire(claim).await,
            None => Err(Error::new(ErrorKind::Unavailable, "there was no runtime to connect on")),
        }
    }
}

/// It declares the limits of whichever server it has connected to.
#[derive(Clone, Default)]
struct ReportsCapabilitiesPerServer {
    instances: Arc<AtomicU32>,
    ttl_min: Duration,
}

impl Flaw for ReportsCapabilitiesPerServer {
    fn new_instance(&self) -> Self {
        let server = self.instances.fetch_add(1, Ordering::Relaxed);
        Self { instances: Arc::clone(&self.instances), ttl_min: Duration::from_millis(10) * (server + 1) }
    }

    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.ttl_min = self.ttl_min;
        capabilities
    }
}
