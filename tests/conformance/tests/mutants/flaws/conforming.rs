//! Unusual but correct backends. Those in [`CONFORMING`] pass every case, and the others have their own tests.
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, Holder, LockName, Notice, Release, Result, Watching, async_trait,
};
use tokio::time::sleep;

use crate::mutant::{Flaw, SLOW_CONNECT, Start, with_flaw};
use crate::remote::{self, Remote};

/// The backends that must pass every case, with their names.
pub(crate) const CONFORMING: &[(&str, Start)] = &[
    ("NoFlaw", remote::memory),
    ("ConnectsSlowly", || remote::remote(|client| client.with_connect_time(SLOW_CONNECT))),
    ("WakesSpuriously", with_flaw::<WakesSpuriously>),
    ("NeverWakes", with_flaw::<NeverWakes>),
    ("HasHighLatency", with_flaw::<HasHighLatency>),
    ("ShowsNoLabelOrToken", with_flaw::<ShowsNoLabelOrToken>),
];

/// An overloaded service. Like Redis, it forgets a waiter 6 s after its last request.
#[derive(Clone, Default)]
pub(crate) struct IsOverloaded;

#[async_trait]
impl Flaw for IsOverloaded {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        sleep(Duration::from_secs(3)).await;
        let mut claim = claim.clone();
        if claim.may_queue {
            claim.ttl = claim.ttl.min(Duration::from_secs(6));
        }
        remote.try_acquire(&claim).await
    }
}

/// Two of three watches return immediately. A spurious hint only costs one request.
#[derive(Clone, Default)]
struct WakesSpuriously {
    watches: Arc<AtomicUsize>,
}

#[async_trait]
impl Flaw for WakesSpuriously {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        if self.watches.fetch_add(1, Ordering::Relaxed) % 3 == 2 {
            remote.watch(claim, what).await;
        }
    }

    async fn watch_holder(&self, _: &Remote, _: &LockName, _: Option<&Holder>) {}
}

/// No watch ever returns, and the capabilities declare polling.
#[derive(Clone, Default)]
struct NeverWakes;

#[async_trait]
impl Flaw for NeverWakes {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        (capabilities.wakeup, capabilities.loss) = (Notice::Poll, Notice::Poll);
        capabilities
    }

    async fn watch(&self, _: &Remote, _: &Claim, _: Watching) {
        pending().await
    }

    async fn watch_holder(&self, _: &Remote, _: &LockName, _: Option<&Holder>) {
        pending().await
    }
}

/// Every call is slow, and the maximum TTL is too short for hundreds of calls.
#[derive(Clone, Default)]
struct HasHighLatency;

/// The time that a request takes to reach the service.
const LATENCY: Duration = Duration::from_millis(80);

#[async_trait]
impl Flaw for HasHighLatency {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.ttl_max = Duration::from_secs(10);
        capabilities
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        sleep(LATENCY).await;
        remote.try_acquire(claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        sleep(LATENCY).await;
        remote.extend(claim).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        sleep(LATENCY).await;
        remote.release(claim).await
    }
}

/// A holder's fields are optional.
#[derive(Clone, Default)]
struct ShowsNoLabelOrToken;

#[async_trait]
impl Flaw for ShowsNoLabelOrToken {
    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let mut holder = remote.inspect(name).await?;
        if let Some(holder) = &mut holder {
            holder.label = None;
            holder.token = None;
        }
        Ok(holder)
    }
}

/// A service on which every name may belong to an application, unless it contains the suite's prefix.
#[derive(Clone, Default)]
pub(crate) struct IsInUse;

#[async_trait]
impl Flaw for IsInUse {
    fn map_name(&self, name: &str) -> String {
        // One case converts the names to upper case, and another omits the first letter.
        assert!(name.to_lowercase().contains("onformance-"), "the lock {name:?} may belong to an application");
        name.to_owned()
    }
}
