//! A backend that sends each call to a [`MemoryServer`] as one request.
use std::fmt;
use std::future::pending;
use std::sync::Arc;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Holder, LockName, Notice, Page, Release, Result,
    Watching, async_trait,
};

use super::memory_server::{MemoryServer, ready};
use super::network::{Arrival, Duplicates, Network};
use crate::faults::Fault;
use crate::safety::Request;

pub(super) struct MemoryClient {
    pub(super) network: Arc<Network>,
    pub(super) server: Arc<MemoryServer>,
}

impl MemoryClient {
    async fn call_for_claim<T: Send + 'static>(
        &self,
        request: Request,
        claim: &Claim,
        handle: fn(&MemoryServer, usize, &Claim) -> Result<T>,
    ) -> Result<T> {
        let fate = self.network.fate_of_call(claim.name.as_str());
        let claim = self.server.interpret(claim);
        let number = {
            let mut ledger = self.network.world.ledger();
            let number = ledger.number_of(claim.owner).expect("each claim is registered");
            let record = &mut ledger.claims[number];
            record.claim.ttl = claim.ttl;
            if fate.fault == Some(Fault::Panic) {
                record.has_panicked = true;
                if request == Request::Release {
                    record.is_abandoned = true;
                }
            }
            number
        };
        let server = Arc::clone(&self.server);
        let handle = move |arrival: Arrival| {
            if arrival == Arrival::AfterCall && request != Request::Release {
                server.world.ledger().claims[number].had_late_request = true;
                server.world.log(&[claim.name.as_str()], format_args!("claim {number}: a late {request:?} arrives"));
            }
            handle(&server, number, &claim)
        };
        let duplicates =
            if request == Request::Acquire { Duplicates::BeforeResponse } else { Duplicates::AfterResponse };
        self.network.call(fate, duplicates, handle).await
    }

    async fn call<T: Send + 'static>(
        &self,
        name: &LockName,
        handle: impl Fn(&MemoryServer, &LockName) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let server = Arc::clone(&self.server);
        let name = name.clone();
        let fate = self.network.fate_of_call(name.as_str());
        self.network.call(fate, Duplicates::AfterResponse, move |_| handle(&server, &name)).await
    }

    async fn subscribe(&self, watch: impl Future<Output = ()>) {
        if self.server.behavior.notice == Notice::Poll {
            return pending().await;
        }
        if self.network.subscribe().await {
            watch.await;
            self.network.notify().await;
        }
    }
}

#[async_trait]
impl Backend for MemoryClient {
    fn capabilities(&self) -> Capabilities {
        self.server.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.call_for_claim(Request::Acquire, claim, MemoryServer::try_acquire).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.call_for_claim(Request::Extend, claim, MemoryServer::extend).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.call_for_claim(Request::Release, claim, MemoryServer::release).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        Ok(self.holders(name).await?.into_iter().next())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.call(name, |server, name| ready(server.memory.holders(name))).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.subscribe(self.server.memory.watch(&self.server.interpret(claim), what)).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.subscribe(self.server.memory.watch_holder(name, seen)).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.call(name, move |server, name| server.force_release(name, only)).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.call(name, |server, name| ready(server.memory.queued_claims(name))).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.call(name, move |server, name| ready(server.memory.raise_watermark(name, to))).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let server = Arc::clone(&self.server);
        let after = after.cloned();
        let handle = move |_| ready(server.memory.list_watermarks(after.as_ref()));
        self.network.call(self.network.fate_of_call("a listing"), Duplicates::AfterResponse, handle).await
    }
}

impl fmt::Debug for MemoryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryClient").finish_non_exhaustive()
    }
}
