//! A backend that implements every trait method of this release, and none that was added later.
use std::process::ExitCode;
use std::time::Duration;

use fencelock::backend::{Attempt, Backend, Claim, Extension, Page, Timeouts, async_trait};
use fencelock::{
    Capabilities, Clock, FencingToken, Finding, Holder, LockName, MemoryBackend, Release, Result, Watching,
};
use lock_conformance::{Service, Suite};

#[derive(Debug)]
struct Wrapper(MemoryBackend);

macro_rules! forward {
    ($($method:ident($($argument:ident: $type:ty),*) -> $output:ty;)+) => {
        #[async_trait]
        impl Backend for Wrapper {
            fn capabilities(&self) -> Capabilities {
                self.0.capabilities()
            }

            fn set_timeouts(&self, timeouts: Timeouts) {
                self.0.set_timeouts(timeouts);
            }

            fn needs_connection(&self) -> bool {
                self.0.needs_connection()
            }

            $(async fn $method(&self, $($argument: $type),*) -> $output {
                self.0.$method($($argument),*).await
            })+
        }
    };
}

forward! {
    try_acquire(claim: &Claim) -> Result<Attempt>;
    try_acquire_shared(claim: &Claim) -> Result<Attempt>;
    extend(claim: &Claim) -> Result<Extension>;
    release(claim: &Claim) -> Result<Release>;
    inspect(name: &LockName) -> Result<Option<Holder>>;
    holders(name: &LockName) -> Result<Vec<Holder>>;
    watch(claim: &Claim, what: Watching) -> ();
    watch_holder(name: &LockName, seen: Option<&Holder>) -> ();
    force_release(name: &LockName, only: Option<FencingToken>) -> Result<Release>;
    list(prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>>;
    raise_watermark(name: &LockName, to: u64) -> Result<u64>;
    clear_watermark(name: &LockName) -> Result<()>;
    list_watermarks(after: Option<&LockName>) -> Result<Page<LockName>>;
    preflight(ttl: Duration) -> Vec<Finding>;
    quick_preflight(ttl: Duration) -> Vec<Finding>;
    close() -> ();
}

#[test]
fn it_passes_version_6_of_the_suite_without_skips() {
    let suite: Suite = Suite::starting("wrapper", || -> Result<Service, String> {
        let backend: MemoryBackend = MemoryBackend::with_clock(Clock::tokio());
        Ok(Service::from(move || Wrapper(backend.clone())))
    });
    let suite: Suite = suite.with_paused_time().with_parallelism(1).with_version(6);
    assert_eq!(suite.run_with(["conformance".into(), "--quiet".into()]), ExitCode::SUCCESS);
}
