//! A backend that grants no locks, and has only those optional methods whose results a test sets.
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Extension, Finding, Holder, LockClient, LockName, Page, Release,
    Result, Scope, async_trait,
};
use tokio::runtime::Handle;

use crate::scripted::locked;

#[derive(Debug, Default)]
pub(crate) struct Stub {
    pub(crate) capabilities: Option<Capabilities>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) pages: Mutex<VecDeque<Page<Holder>>>,
    /// How long it takes to close the backend.
    pub(crate) close_time: Duration,
}

impl Stub {
    pub(crate) fn client(self) -> LockClient {
        LockClient::builder(self).clock(Clock::tokio()).on_runtime(Handle::current()).build()
    }
}

#[async_trait]
impl Backend for Stub {
    fn capabilities(&self) -> Capabilities {
        self.capabilities.clone().unwrap_or(Capabilities::new(Scope::Process, "no lock is acquired"))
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
        Ok(None)
    }

    async fn list(&self, _: &str, _: Option<&LockName>) -> Result<Page<Holder>> {
        Ok(locked(&self.pages).pop_front().expect("the listing has another page"))
    }

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        self.findings.clone()
    }

    async fn close(&self) {
        tokio::time::sleep(self.close_time).await;
    }
}
