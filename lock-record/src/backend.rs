use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Contention, Error, ErrorKind, ExpiryClock, Extension, FencingToken, Finding,
    Holder, Level, LockName, Mode, Page, Release, ResolvedOptions, Result, Scope, Timeouts, Watching, async_trait,
};

use crate::batch::{Batcher, Operation, Outcome};
use crate::driver::{Decision, Driver};
use crate::gate::Gates;
use crate::key::Kind;
use crate::lanes::Lane;
use crate::properties::Durability;
use crate::record::Record;
use crate::rules::ends_watch;
use crate::store::{Snapshot, Store};
use crate::time::ServerTime;
use crate::watermark;

/// The fixed name of the preflight's trial lock. All clients share it if the store may be unable to delete records, so
/// that trial locks do not pile up. A migration recognizes trial locks by the form of this name.
const SHARED_TRIAL: &str = "trial of ffffffffffffffffffffffffffffffff";

/// A lock backend that keeps each lock in one record of the store `S`.
pub struct RecordBackend<S: Store> {
    driver: Arc<Driver<S>>,
    batcher: Arc<Batcher<S>>,
    gates: Gates<S>,
}

// The backend contains tokio's locks and channels, so it does not get these auto traits. It is unwind safe anyway: a
// call can be dropped at any await point, so a panic in a caller cannot leave an inconsistent state.
impl<S: Store> std::panic::UnwindSafe for RecordBackend<S> {}
impl<S: Store> std::panic::RefUnwindSafe for RecordBackend<S> {}

impl<S: Store> RecordBackend<S> {
    /// Creates a backend from a store or its configuration. It connects on first use.
    pub fn new(config: impl Into<S>) -> Self {
        let driver = Arc::new(Driver::new(config.into()));
        Self { batcher: Arc::new(Batcher::new(Arc::clone(&driver))), gates: Gates::new(Arc::clone(&driver)), driver }
    }

    /// Returns the name and size of each counter and queue that is not empty. An idle backend has none, once it has
    /// deleted its empty records. The simulation uses this to detect leaks. It is not a public API.
    #[doc(hidden)]
    pub fn leftovers(&self) -> Vec<(&'static str, usize)> {
        let Self { driver, batcher, gates } = self;
        [driver.usage(), batcher.usage(), gates.usage()].concat().into_iter().filter(|(_, size)| *size > 0).collect()
    }

    async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        if let Some(refusal) = self.gates.hold_back(claim).await? {
            return Ok(Attempt::Contended(refusal));
        }
        let Outcome::Acquire(attempt) = self.batcher.call(Operation::Acquire, claim).await? else { unreachable!() };
        if let Attempt::Contended(Contention { token: Some(token), .. }) = attempt {
            self.gates.observe(&Kind::Lock.key(&claim.name), Some(token));
        }
        Ok(attempt)
    }
}

#[async_trait]
impl<S: Store> Backend for RecordBackend<S> {
    fn capabilities(&self) -> Capabilities {
        let properties = self.driver.store.properties();
        let mut capabilities = Capabilities::new(Scope::Network, properties.assumption);
        capabilities.expiry_clock = ExpiryClock::ServerWall;
        // The margin counts twice: each deadline includes it, and a contender's reading of the clock can lag by it.
        capabilities.expiry_slack = properties.margin() * 2;
        capabilities.ttl_min = capabilities.ttl_min.max(properties.clock_step);
        capabilities.fencing = properties.fencing();
        capabilities.restart = properties.restart();
        capabilities.is_failover_safe = properties.durability == Some(Durability::Consensus);
        capabilities.has_best_effort_order = true;
        capabilities.wakeup = properties.notice;
        capabilities.loss = properties.notice;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities.can_detach = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        if claim.is_health_check() {
            self.driver.store.check_creation().await.map_err(Error::without_effect)?;
        }
        // A claim whose first request fails may never be released.
        self.acquire(claim).await.inspect_err(|_| self.gates.leave(claim.owner))
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let Outcome::Extend(extension) = self.batcher.call(Operation::Extend, claim).await? else { unreachable!() };
        Ok(extension)
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let outcome = self.batcher.call(Operation::Release, claim).await;
        self.gates.leave(claim.owner);
        let Outcome::Release(release) = outcome? else { unreachable!() };
        if claim.is_health_check() {
            // The next check has to create its record, as a new lock does. A quota may forbid only that.
            self.driver.records.cleanup.delete_if_emptied(Kind::Lock.key(&claim.name)).await;
        }
        Ok(release)
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        Ok(self.holders(name).await?.into_iter().next())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let key = Kind::Lock.key(name);
        let snapshot = self.driver.read(Lane::Others, &key).await?;
        Ok(snapshot.record(&key)?.into_holders(snapshot.now))
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        if !self.driver.store.properties().has_cheap_writes {
            return Err(Error::new(ErrorKind::Unsupported, "this backend does not support listing waiters"));
        }
        let key = Kind::Lock.key(name);
        let snapshot = self.driver.read(Lane::Others, &key).await?;
        Ok(snapshot.record(&key)?.into_waiters(snapshot.now))
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        if self.gates.wait(claim.owner).await {
            return;
        }
        let condition =
            |record: Record, now: ServerTime| ends_watch(&record.at(now), claim, self.driver.client(), what);
        self.driver.watch(&Kind::Lock.key(&claim.name), what, condition).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        let seen_owner = seen.map(|holder| &holder.owner);
        let has_changed = |record: Record, now: ServerTime| {
            let holders = record.into_holders(now);
            holders.first().map(|holder| &holder.owner) != seen_owner
        };
        self.driver.watch(&Kind::Lock.key(name), Watching::Grant, has_changed).await;
    }

    // A force-release is not batched. In a batch, one write could grant the lock to a writer, force-release it, and
    // grant it to a second writer. That write has a single revision, so both writers would get the same token.
    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let key = Kind::Lock.key(name);
        let decide = |snapshot: &Snapshot<S::Version>| {
            if snapshot.is_damaged() && only.is_none() {
                return Ok(Decision::Commit(Some(Record::new(name.clone())), Release::Released));
            }
            let mut transaction = self.driver.transaction(&key, snapshot)?;
            let release = transaction.force_release(only);
            Ok(Decision::Commit(transaction.finish(), release))
        };
        self.driver.update(&key, decide).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let (now, records) = self.driver.store.list(Kind::Lock, prefix).await?;
        let mut holders: Vec<Holder> = records
            .into_iter()
            .filter_map(|stored| stored.record.ok())
            .filter(|record| record.name.as_str().starts_with(prefix) && after.is_none_or(|after| record.name > *after))
            .filter_map(|record| record.into_holders(now).into_iter().next())
            .collect();
        holders.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Page::last(holders))
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        watermark::raise(&self.driver, name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        watermark::clear(&self.driver, name).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        watermark::list(&*self.driver.store, after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        let mut findings = self.quick_preflight(ttl).await;
        let has_passed = |findings: &[Finding]| findings.iter().all(|finding| finding.level < Level::Refused);
        if has_passed(&findings) {
            findings.extend(self.driver.store.diagnose().await);
        }
        if has_passed(&findings) {
            let mut claim = Claim::on_trial();
            if !self.driver.store.properties().can_delete || self.driver.store.reuses_test_lock() {
                claim.name = LockName::new(SHARED_TRIAL).expect("the name is valid");
                claim.mode = Mode::Shared;
            }
            findings.push(match claim.try_out(self).await {
                Ok(()) => Finding::good("records", "a lock was acquired, extended and released"),
                Err(error) => Finding::refused("records", error, ""),
            });
        }
        findings
    }

    async fn quick_preflight(&self, _: Duration) -> Vec<Finding> {
        self.driver.store.preflight().await
    }

    async fn close(&self) {
        self.driver.close().await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        *lock(&self.driver.timeouts) = timeouts;
        self.driver.store.set_timeouts(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.driver.store.needs_connection()
    }

    fn server_addresses(&self) -> Vec<String> {
        self.driver.store.server_addresses()
    }

    fn resolved_options(&self) -> Vec<ResolvedOptions> {
        vec![self.driver.store.resolved_options()]
    }

    fn can_pipeline_hand_off(&self) -> bool {
        // A batch applies its calls in order, and stores them with one write.
        true
    }

    fn has_independent_watches(&self) -> bool {
        true
    }
}

impl<S: Store> fmt::Debug for RecordBackend<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RecordBackend").field(&self.driver.store).finish()
    }
}
