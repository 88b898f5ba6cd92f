//! A backend with fixed responses, which records its calls.
use std::sync::Mutex;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Finding, Holder, LockName, MemoryBackend, Page,
    Release, ResolvedOptions, Result, Timeouts, Watching, async_trait,
};

use crate::scripted::{grant, locked, token};

#[derive(Debug, Default)]
pub(crate) struct Recorder {
    pub(crate) calls: Mutex<Vec<String>>,
    pub(crate) timeouts: Mutex<Option<Timeouts>>,
    pub(crate) needs_connection: bool,
    pub(crate) has_independent_watches: bool,
}

impl Recorder {
    fn record(&self, call: String) {
        locked(&self.calls).push(call);
    }

    fn record_claim(&self, method: &str, claim: &Claim) {
        self.record(format!("{method} {} {:?} above {:?}", claim.name, claim.token, claim.above));
    }
}

/// Returns an entry in the queue of `name`, with all the fields of a grant.
pub(crate) fn entry(name: &LockName, owner: &str, number: u64) -> Holder {
    Holder::new(name.clone(), owner).with_token(token(number)).with_remaining(Duration::from_secs(1))
}

#[async_trait]
impl Backend for Recorder {
    fn capabilities(&self) -> Capabilities {
        MemoryBackend::new().capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.record_claim("try_acquire", claim);
        Ok(grant(7, claim.ttl))
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.record_claim("try_acquire_shared", claim);
        Ok(grant(7, claim.ttl))
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.record_claim("extend", claim);
        Ok(Extension::Lost)
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.record_claim("release", claim);
        Ok(Release::Released)
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.record(format!("inspect {name}"));
        Ok(Some(entry(name, "holder", 7)))
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.record(format!("holders {name}"));
        Ok(vec![entry(name, "holder", 7)])
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.record_claim(&format!("watch {what:?}"), claim);
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        let seen = seen.expect("the test has seen a holder");
        self.record(format!("watch_holder {name} seen {} {:?}", seen.name, seen.token));
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.record(format!("force_release {name} {only:?}"));
        Ok(Release::Released)
    }

    async fn list(&self, prefix: &str, _: Option<&LockName>) -> Result<Page<Holder>> {
        self.record(format!("list {prefix}"));
        Ok(Page::last(Vec::new()))
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.record(format!("queued_claims {name}"));
        Ok(vec![entry(name, "holder", 7), entry(name, "waiter", 8)])
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.record(format!("raise_watermark {name} {to}"));
        Ok(to)
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        self.record(format!("list_watermarks {}", after.expect("the test has a cursor")));
        Ok(Page::last(Vec::new()))
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.record(format!("clear_watermark {name}"));
        Ok(())
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        vec![Finding::good("ttl", format!("full {ttl:?}"))]
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        vec![Finding::good("ttl", format!("quick {ttl:?}"))]
    }

    async fn close(&self) {
        self.record("close".to_owned());
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        *locked(&self.timeouts) = Some(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.needs_connection
    }

    fn shard(&self, name: &LockName) -> Option<usize> {
        Some(name.as_str().len())
    }

    async fn shard_suffixes(&self) -> Result<Vec<String>> {
        Ok(vec![" {1}".to_owned(), " {2}".to_owned()])
    }

    fn resolved_options(&self) -> Vec<ResolvedOptions> {
        vec![ResolvedOptions::default()]
    }

    fn server_addresses(&self) -> Vec<String> {
        vec!["server".to_owned()]
    }

    fn unresponsive_service(&self) -> Option<&'static str> {
        Some("old service")
    }

    fn has_independent_watches(&self) -> bool {
        self.has_independent_watches
    }

    fn can_pipeline_hand_off(&self) -> bool {
        true
    }
}
