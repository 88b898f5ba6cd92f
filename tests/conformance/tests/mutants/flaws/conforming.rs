//! Unusual but correct backends. Those in [`LEGAL`] pass every case, and the others have their own tests.
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, Holder, LockName, Notice, Release, Result, Watching, async_trait,
};
use tokio::sync::OnceCell;
use tokio::time::sleep;

use crate::mutant::{Flaw, Start, with_flaw};
use crate::remote::{self, Remote};

/// The legal ones by their names.
pub(crate) const LEGAL: &[(&str, Start)] = &[
    ("NoFlaw", remote::memory),
    ("HintsAllTheTime", with_flaw::<HintsAllTheTime>),
    ("HintsNever", with_flaw::<HintsNever>),
    ("IsFarAway", with_flaw::<IsFarAway>),
    ("ShowsNoLabelOrToken", with_flaw::<ShowsNoLabelOrToken>),
];

/// The first request of an instance takes longer than a short wait, as with Sentinel on a busy machine.
#[derive(Clone, Default)]
pub(crate) struct ConnectsSlowly(Arc<OnceCell<()>>);

#[async_trait]
impl Flaw for ConnectsSlowly {
    fn opened(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        self.0.get_or_init(|| sleep(Duration::from_secs(1))).await;
        sound.try_acquire(claim).await
    }
}

/// An overloaded service. Like Redis, it forgets a waiter 6 s after its last request.
#[derive(Clone, Default)]
pub(crate) struct IsOverloaded;

#[async_trait]
impl Flaw for IsOverloaded {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        sleep(Duration::from_secs(3)).await;
        let mut claim = claim.clone();
        if claim.may_queue {
            claim.ttl = claim.ttl.min(Duration::from_secs(6));
        }
        sound.try_acquire(&claim).await
    }
}

/// Each watch returns at once. A hint too many only costs a request.
#[derive(Clone, Default)]
struct HintsAllTheTime;

#[async_trait]
impl Flaw for HintsAllTheTime {
    async fn watch(&self, _: &Remote, _: &Claim, _: Watching) {}

    async fn watch_holder(&self, _: &Remote, _: &LockName, _: Option<&Holder>) {}
}

/// No watch ever returns, and the capabilities say so.
#[derive(Clone, Default)]
struct HintsNever;

#[async_trait]
impl Flaw for HintsNever {
    fn promises(&self, mut sound: Capabilities) -> Capabilities {
        (sound.wakeup, sound.loss) = (Notice::Poll, Notice::Poll);
        sound
    }

    async fn watch(&self, _: &Remote, _: &Claim, _: Watching) {
        pending().await
    }

    async fn watch_holder(&self, _: &Remote, _: &LockName, _: Option<&Holder>) {
        pending().await
    }
}

/// Every call takes a while, and no lease is long enough for hundreds of them.
#[derive(Clone, Default)]
struct IsFarAway;

/// How long a request is on its way.
const WAY: Duration = Duration::from_millis(80);

#[async_trait]
impl Flaw for IsFarAway {
    fn promises(&self, mut sound: Capabilities) -> Capabilities {
        sound.ttl_max = Duration::from_secs(10);
        sound
    }

    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        sleep(WAY).await;
        sound.try_acquire(claim).await
    }

    async fn extend(&self, sound: &Remote, claim: &Claim) -> Result<Extension> {
        sleep(WAY).await;
        sound.extend(claim).await
    }

    async fn release(&self, sound: &Remote, claim: &Claim) -> Result<Release> {
        sleep(WAY).await;
        sound.release(claim).await
    }
}

/// A holder's fields are optional.
#[derive(Clone, Default)]
struct ShowsNoLabelOrToken;

#[async_trait]
impl Flaw for ShowsNoLabelOrToken {
    async fn inspect(&self, sound: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let mut holder = sound.inspect(name).await?;
        if let Some(holder) = &mut holder {
            holder.label = None;
            holder.token = None;
        }
        Ok(holder)
    }
}

/// A service on which every name belongs to somebody else, unless it contains the suite's random letters.
#[derive(Clone, Default)]
pub(crate) struct IsInUse;

#[async_trait]
impl Flaw for IsInUse {
    fn reads(&self, name: &str) -> String {
        // One case has the names in capitals, and one leaves out the first letter.
        assert!(name.to_lowercase().contains("onformance-"), "the lock {name:?} can be somebody else's");
        name.to_owned()
    }
}
