//! A lease whose TTL is below the one that its claims request. Under a paused clock.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Extension, Holder, Lease, LockClient, LockClientBuilder, LockName,
    MemoryBackend, Release, Result, async_trait,
};
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::scripted::locked;

const TTL: Duration = Duration::from_secs(30);

/// A service that grants half of the requested TTL, and records its extensions.
#[derive(Debug)]
struct Halving {
    memory: MemoryBackend,
    extensions: Mutex<Vec<Claim>>,
}

impl Halving {
    fn start() -> (Arc<Self>, LockClientBuilder) {
        let service =
            Arc::new(Self { memory: MemoryBackend::with_clock(Clock::tokio()), extensions: Mutex::default() });
        let builder = LockClient::builder(Arc::clone(&service)).clock(Clock::tokio()).on_runtime(Handle::current());
        (service, builder)
    }

    fn take_extensions(&self) -> Vec<Claim> {
        let extensions = std::mem::take(&mut *locked(&self.extensions));
        assert!(!extensions.is_empty());
        extensions
    }
}

fn halved(claim: &Claim) -> Claim {
    let mut halved = claim.clone();
    halved.ttl /= 2;
    halved
}

#[async_trait]
impl Backend for Halving {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&self.memory)
    }

    fn capabilities(&self) -> Capabilities {
        self.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.memory.try_acquire(&halved(claim)).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        locked(&self.extensions).push(claim.clone());
        self.memory.extend(&halved(claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.memory.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.memory.inspect(name).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_and_a_takeover_keep_requesting_the_configured_ttl() {
    let (service, builder) = Halving::start();
    let client = builder.takeover_delay(TTL).unwrap().build();
    let job = client.lock("a").ttl(TTL).every(Duration::from_hours(24 * 366));
    let work = async |lease: Arc<Lease>| {
        sleep(TTL).await;
        Ok::<_, ()>(lease.ttl())
    };
    assert_eq!(job.run_once(work).await.unwrap(), Ok(Some(TTL / 2)));
    for claim in service.take_extensions() {
        assert_eq!(claim.ttl, TTL);
    }
}

#[tokio::test(start_paused = true)]
async fn all_extensions_of_a_resumed_lock_follow_the_schedule_of_its_lease() {
    let (service, builder) = Halving::start();
    let lock = builder.build().lock("a").ttl(TTL);
    let ticket = lock.acquire().await.unwrap().detach(TTL * 20).await.unwrap();
    service.take_extensions();
    let _guard = lock.resume(&ticket).await.unwrap();
    sleep(TTL).await;
    let extensions = service.take_extensions();
    assert!(extensions.iter().any(|claim| claim.ttl == TTL * 20));
    for claim in extensions {
        assert_eq!(claim.schedule_ttl(), TTL / 2, "{claim:?}");
    }
}
