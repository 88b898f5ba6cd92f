//! A backend outside the workspace can keep a long operation from timing out.
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ErrorKind, Extension, Holder, LockClient, LockName, Page, Release, Result,
    Scope, async_trait, report_progress,
};
use tokio::runtime::Handle;
use tokio::time::sleep;

/// A backend whose listing takes 100 requests of one second each.
#[derive(Debug)]
struct SlowListing {
    /// How many of the first requests report progress.
    reports: usize,
}

#[async_trait]
impl Backend for SlowListing {
    fn capabilities(&self) -> Capabilities {
        Capabilities::new(Scope::Process, "no lock is acquired")
    }

    async fn try_acquire(&self, _: &Claim) -> Result<Attempt> {
        unreachable!()
    }

    async fn extend(&self, _: &Claim) -> Result<Extension> {
        unreachable!()
    }

    async fn release(&self, _: &Claim) -> Result<Release> {
        unreachable!()
    }

    async fn inspect(&self, _: &LockName) -> Result<Option<Holder>> {
        unreachable!()
    }

    async fn list(&self, _: &str, _: Option<&LockName>) -> Result<Page<Holder>> {
        for request in 0..100 {
            sleep(Duration::from_secs(1)).await;
            if request < self.reports {
                report_progress();
            }
        }
        Ok(Page::last(Vec::new()))
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_times_out_only_when_its_progress_stops() {
    for (reports, expected) in [(100, Ok(0)), (50, Err(ErrorKind::Unavailable))] {
        let builder = LockClient::builder(SlowListing { reports }).clock(lock_core::Clock::tokio());
        let listed = builder.on_runtime(Handle::current()).build().list("").await;
        assert_eq!(listed.map(|locks| locks.len()).map_err(|error| error.kind()), expected);
    }
}
