//! The parts of a [`ClientContext`], tested with a paused clock, and the fixtures of all tests of the keeper.
mod context;
mod counts;
mod holders;
mod service;
mod waits;

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;

use super::ClientContext;
use crate::backend::CallScope;
use crate::base::lock;
use crate::{
    Attempt, Backend, BootTime, Capabilities, Claim, Clock, Extension, Holder, LockName, MemoryBackend, Release,
    Result, Timeouts,
};

pub(super) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(super) const fn at(millis: u64) -> BootTime {
    BootTime::from_boot(ms(millis))
}

pub(super) fn name() -> LockName {
    LockName::new("a").unwrap()
}

pub(super) fn context(backend: impl Backend) -> ClientContext {
    let capabilities = backend.capabilities();
    ClientContext::new(Arc::new(backend), capabilities, Clock::tokio(), Timeouts::default(), false)
}

/// A backend that never responds to an extension.
#[derive(Debug, Default)]
pub(super) struct Stub {
    memory: MemoryBackend,
    needs_connection: bool,
    servers: Vec<String>,
    pub(super) extensions: Mutex<Vec<ExtendCall>>,
}

#[derive(Debug)]
pub(super) struct ExtendCall {
    pub(super) is_last_retry: bool,
    pub(super) min_timeout: Duration,
}

#[async_trait]
impl Backend for Stub {
    fn capabilities(&self) -> Capabilities {
        self.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.memory.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let call = ExtendCall { is_last_retry: claim.is_last_retry, min_timeout: CallScope::min_timeout() };
        lock(&self.extensions).push(call);
        pending().await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.memory.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.memory.inspect(name).await
    }

    fn needs_connection(&self) -> bool {
        self.needs_connection
    }

    fn server_addresses(&self) -> Vec<String> {
        self.servers.clone()
    }
}
