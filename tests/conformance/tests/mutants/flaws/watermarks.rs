//! Flaws of watermarks. Those of the client's periodic jobs are in `scripts/test-mutants`.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use lock_conformance::Service;
use lock_core::{Backend, Capabilities, Claim, LockName, Page, Release, Restart, Result, async_trait};
use tokio::time::sleep;

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    HidesItsWatermarks: "watermarks::watermarks_are_unsupported_unless_declared",
    OverwritesAWatermark: "watermarks::a_watermark_only_increases",
    ComparesWatermarksAsText: "watermarks::a_watermark_only_increases",
    RoundsAWatermark: "watermarks::the_highest_values_are_exact",
    RaisesNonAtomically: "watermarks::concurrent_raises_keep_the_maximum",
    IgnoresTheCaseOfAWatermark: "watermarks::similar_names_have_separate_watermarks",
    ListsOnlyPlainNames: "watermarks::all_watermarks_are_listed",
    ClearsByPrefix: "watermarks::clearing_resets_only_that_watermark",
    ClearsNothing: "once_per_period::a_period_in_the_future_is_an_error_until_it_is_reset",
    ExpiresAWatermark: "watermarks::a_watermark_outlives_its_client_and_any_lease",
    ReleasesTheWatermarkToo: "watermarks::a_watermark_is_independent_of_its_lock",
    ReadsAnOutageAsZero: "watermarks::a_watermark_without_a_response_is_not_zero",
    LosesWatermarksInARestart: "watermarks::a_watermark_survives_a_restart_as_declared",
    KeepsWatermarksInTheClient: "once_per_period::hosts_with_different_clocks_run_each_period_once",
}

async fn overwrite(remote: &Remote, name: &LockName, value: u64) -> Result<u64> {
    remote.clear_watermark(name).await?;
    remote.raise_watermark(name, value).await
}

#[derive(Clone, Default)]
struct HidesItsWatermarks;

impl Flaw for HidesItsWatermarks {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.has_watermarks = false;
        capabilities
    }
}

#[derive(Clone, Default)]
struct OverwritesAWatermark;

#[async_trait]
impl Flaw for OverwritesAWatermark {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        if to == 0 { remote.raise_watermark(name, 0).await } else { overwrite(remote, name, to).await }
    }
}

#[derive(Clone, Default)]
struct ComparesWatermarksAsText;

#[async_trait]
impl Flaw for ComparesWatermarksAsText {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        let stored = remote.raise_watermark(name, 0).await?;
        if to.to_string() > stored.to_string() { overwrite(remote, name, to).await } else { Ok(stored) }
    }
}

/// It keeps 14 digits, as Lua does when it formats a number.
#[derive(Clone, Default)]
struct RoundsAWatermark;

#[async_trait]
impl Flaw for RoundsAWatermark {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        remote.raise_watermark(name, if to < 10_u64.pow(15) { to } else { to / 100 * 100 }).await
    }
}

/// It compares in the client, and then writes without a condition.
#[derive(Clone, Default)]
struct RaisesNonAtomically;

#[async_trait]
impl Flaw for RaisesNonAtomically {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        let stored = remote.raise_watermark(name, 0).await?;
        sleep(Duration::from_millis(100 - to % 100)).await;
        if to > stored { overwrite(remote, name, to).await } else { Ok(stored) }
    }
}

#[derive(Clone, Default)]
struct IgnoresTheCaseOfAWatermark;

#[async_trait]
impl Flaw for IgnoresTheCaseOfAWatermark {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        remote.raise_watermark(&LockName::new(name.as_str().to_lowercase())?, to).await
    }
}

#[derive(Clone, Default)]
struct ListsOnlyPlainNames;

#[async_trait]
impl Flaw for ListsOnlyPlainNames {
    async fn list_watermarks(&self, remote: &Remote, after: Option<&LockName>) -> Result<Page<LockName>> {
        let mut page = remote.list_watermarks(after).await?;
        page.items.retain(|name| name.as_str().is_ascii());
        Ok(page)
    }
}

#[derive(Clone, Default)]
struct ClearsByPrefix {
    names: SharedState<BTreeSet<LockName>>,
}

#[async_trait]
impl Flaw for ClearsByPrefix {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        self.names.lock().insert(name.clone());
        remote.raise_watermark(name, to).await
    }

    async fn clear_watermark(&self, remote: &Remote, name: &LockName) -> Result<()> {
        let names = self.names.lock().clone();
        for other in names.iter().filter(|other| other.as_str().starts_with(name.as_str())) {
            remote.clear_watermark(other).await?;
        }
        Ok(())
    }
}

#[derive(Clone, Default)]
struct ClearsNothing;

#[async_trait]
impl Flaw for ClearsNothing {
    async fn clear_watermark(&self, _: &Remote, _: &LockName) -> Result<()> {
        Ok(())
    }
}

#[derive(Clone, Default)]
struct ExpiresAWatermark;

#[async_trait]
impl Flaw for ExpiresAWatermark {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        let server = remote.clone();
        let key = name.clone();
        tokio::spawn(async move {
            sleep(Duration::from_millis(50)).await;
            server.clear_watermark(&key).await
        });
        remote.raise_watermark(name, to).await
    }
}

#[derive(Clone, Default)]
struct ReleasesTheWatermarkToo;

#[async_trait]
impl Flaw for ReleasesTheWatermarkToo {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        remote.clear_watermark(&claim.name).await?;
        remote.release(claim).await
    }
}

#[derive(Clone, Default)]
struct ReadsAnOutageAsZero;

#[async_trait]
impl Flaw for ReadsAnOutageAsZero {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        Ok(remote.raise_watermark(name, to).await.unwrap_or(to))
    }
}

/// It declares that its data survives a restart, but keeps watermarks in the server's memory.
#[derive(Clone, Default)]
struct LosesWatermarksInARestart {
    inner: KeepsWatermarksInTheClient,
}

#[async_trait]
impl Flaw for LosesWatermarksInARestart {
    fn configure_service(&self, service: Service) -> Service {
        let watermarks = self.inner.watermarks.clone();
        service.with_restart(move || {
            watermarks.lock().clear();
            async {}
        })
    }

    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.restart = Restart::Everything;
        capabilities
    }

    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        self.inner.raise_watermark(remote, name, to).await
    }
}

#[derive(Clone, Default)]
struct KeepsWatermarksInTheClient {
    watermarks: SharedState<BTreeMap<LockName, u64>>,
}

#[async_trait]
impl Flaw for KeepsWatermarksInTheClient {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn raise_watermark(&self, _: &Remote, name: &LockName, to: u64) -> Result<u64> {
        let mut watermarks = self.watermarks.lock();
        let stored = watermarks.entry(name.clone()).or_insert(to);
        *stored = to.max(*stored);
        Ok(*stored)
    }
}
