//! The composite backend of a migrating client.
use std::future::pending;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{join, select};

use super::capabilities::weaker;
use super::record::NO_SWITCH;
use super::services::Services;
use super::state::State;
use crate::internal::report_progress;
use crate::{
    Attempt, Backend, Capabilities, Claim, Error, ErrorKind, Extension, FencingToken, Finding, Holder, Level, LockName,
    Page, Release, Result, Timeouts, Watching,
};

#[derive(Debug)]
pub(super) struct MigrationBackend(pub(super) Services);

impl MigrationBackend {
    /// Joins the findings of the old and the new service.
    fn findings(&self, (old, new): (Vec<Finding>, Vec<Finding>)) -> Vec<Finding> {
        let findings = self.0.both().into_iter().zip([old, new]).flat_map(|(service, findings)| {
            findings.into_iter().map(|finding| Finding {
                found: format!("{}: {}", service.role, finding.found),
                error: finding.error.map(|error| service.error(error)),
                ..finding
            })
        });
        findings.collect()
    }

    /// Does not repair a copy, since the other one may be the record of another migration.
    async fn check_record(&self) -> Finding {
        let id = &self.0.id;
        match self.0.on_both(|backend| backend.raise_watermark(&id.name, NO_SWITCH)).await {
            Ok([old, new]) => Finding::good("migration", id.record(old.max(new)).phase().to_string()),
            Err(error) => Finding::refused("migration", error, "let this client read and write watermarks on both"),
        }
    }

    /// Fails if a lock on the old service is also visible on the new one.
    async fn check_distinct(&self) -> Result<()> {
        let mut claim = Claim::on_trial();
        if let Attempt::Granted(grant) = self.0.old.backend.try_acquire(&claim).await? {
            (claim.token, claim.place) = (Some(grant.token), grant.place);
        }
        report_progress();
        let seen = self.0.new.backend.inspect(&claim.name).await;
        report_progress();
        self.0.old.backend.release(&claim).await?;
        report_progress();
        match seen? {
            Some(_) => Err(Error::new(ErrorKind::InvalidConfig, "url and migrate_to name the same service")),
            None => Ok(()),
        }
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default would hide the services' own methods")]
impl Backend for MigrationBackend {
    fn capabilities(&self) -> Capabilities {
        let [old, new] = self.0.both().map(|service| service.backend.capabilities().normalized());
        weaker(&old, &new)
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.0.acquire(claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.0.acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.0.extend(claim, State::of(claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.0.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        Ok(self.0.holders(|backend| backend.inspect(name)).await?.into_iter().next())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.0.holders(|backend| backend.holders(name)).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        let state = State::of(claim);
        let claims = state.claims(claim, &self.0.id);
        let old = |what| self.0.old.backend.watch(&claims[0], what);
        let new = || self.0.new.backend.watch(&claims[1], what);
        if what == Watching::Grant || state.new.is_some() {
            select(old(Watching::Grant), new()).await;
        } else if state.old.is_some() {
            old(what).await;
        } else {
            // A semaphore waits for a slot to be free.
            join(old(what), new()).await;
        }
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        let Ok(record) = self.0.read_record().await else { return pending().await };
        let [active, _] = record.active_first(self.0.both());
        let on_active = |seen: &Holder| {
            let token = FencingToken::new(seen.token?.as_u64().checked_sub(record.offset)?).ok();
            Some(Holder { token, ..seen.clone() })
        };
        active.backend.watch_holder(name, seen.and_then(on_active).as_ref()).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.0.force_release(name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        self.0.list(prefix, after).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.0.raise_watermark(name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.0.on_both(|backend| backend.clear_watermark(name)).await.map(drop)
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        self.0.list_watermarks(after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        let mut findings =
            self.findings(join(self.0.old.backend.preflight(ttl), self.0.new.backend.preflight(ttl)).await);
        if findings.iter().all(|finding| finding.level != Level::Refused) {
            findings.push(match self.check_distinct().await {
                Ok(()) => self.check_record().await,
                Err(error) => Finding::refused("migration", error, "check that the two URLs reach different services"),
            });
        }
        findings
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.findings(join(self.0.old.backend.quick_preflight(ttl), self.0.new.backend.quick_preflight(ttl)).await)
    }

    async fn close(&self) {
        join(self.0.old.backend.close(), self.0.new.backend.close()).await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.0.both().iter().for_each(|service| service.backend.set_timeouts(timeouts));
    }

    fn needs_connection(&self) -> bool {
        self.0.both().iter().any(|service| service.backend.needs_connection())
    }
}
