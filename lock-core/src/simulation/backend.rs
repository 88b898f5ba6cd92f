//! The backend of a simulated client. It sends each call over the network, and shows it to the checks and the trace.
use std::fmt;
use std::future::pending;
use std::sync::Arc;

use async_trait::async_trait;

use super::faults::Fault;
use super::network::Network;
use super::safety::{self, Request};
use super::service::{Service, ready};
use crate::internal::display_fn;
use crate::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Holder, LockName, Notice, Page, Release, Result,
    Watching,
};

pub(super) struct SimulatedBackend {
    pub(super) client: usize,
    pub(super) network: Arc<Network>,
    pub(super) service: Arc<Service>,
}

impl SimulatedBackend {
    async fn call_for_claim<T: Send + Sync + 'static>(
        &self,
        request: Request,
        claim: &Claim,
        handle: fn(&Service, usize, &Claim) -> Result<T>,
        describe: fn(&T) -> String,
    ) -> Result<T> {
        let world = &self.network.world;
        let fate = self.network.fate_of_call();
        let claim = self.service.interpret(claim);
        let name = claim.name.clone();
        let (number, operation) = {
            let mut ledger = world.ledger();
            let number = ledger.register(&claim, self.client);
            let record = &mut ledger.claims[number];
            record.claim.ttl = claim.ttl;
            record.has_panicked |= fate.fault == Some(Fault::Panic);
            record.is_abandoned |=
                request == Request::Release && matches!(fate.fault, Some(Fault::Panic | Fault::Rejection));
            (number, record.operation)
        };
        let log = |text: fmt::Arguments<'_>| {
            let operation = display_fn(|f| operation.map_or(Ok(()), |operation| write!(f, " op {operation}")));
            let host = self.network.host;
            world.log(&[name.as_str()], format_args!("host {host}{operation} claim {number}: {text}"));
        };
        let details = display_fn(|f| {
            write!(f, "{name}")?;
            if world.scenario.services.len() > 1 {
                write!(f, " at service {}", self.service.index)?;
            }
            fate.fault.map_or(Ok(()), |fault| write!(f, " [{fault:?}]"))
        });
        log(format_args!("{request:?} {details}"));
        safety::check_request(&self.service, number, request, &claim);

        let service = Arc::clone(&self.service);
        let handle = move |is_late: bool| {
            if is_late && request != Request::Release {
                service.world.ledger().claims[number].had_late_request = true;
                service.world.log(&[claim.name.as_str()], format_args!("claim {number}: a late {request:?} arrives"));
            }
            handle(&service, number, &claim)
        };
        let response = self.network.call(fate, request != Request::Acquire, handle).await;
        match &response {
            Ok(response) => log(format_args!("  -> {}", display_fn(|f| f.write_str(&describe(response))))),
            Err(error) => log(format_args!("  -> {}: {error}", error.kind())),
        }
        response
    }

    async fn call<T: Send + 'static>(&self, handle: impl Fn(&Service) -> Result<T> + Send + 'static) -> Result<T> {
        let service = Arc::clone(&self.service);
        self.network.call(self.network.fate_of_call(), true, move |_| handle(&service)).await
    }

    async fn subscribe(&self, watch: impl Future<Output = ()>) {
        if self.service.behavior.notice == Notice::Poll {
            return pending().await;
        }
        self.network.subscribe(watch).await;
    }
}

#[async_trait]
impl Backend for SimulatedBackend {
    fn capabilities(&self) -> Capabilities {
        self.service.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let describe = |attempt: &Attempt| match attempt {
            Attempt::Granted(grant) => format!("granted for {:?}, token {}", grant.ttl, grant.token),
            Attempt::Contended(_) => "contended".to_owned(),
        };
        self.call_for_claim(Request::Acquire, claim, Service::try_acquire, describe).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let describe = |extension: &Extension| match extension {
            Extension::Extended { ttl, .. } => format!("extended to {ttl:?}"),
            Extension::Lost => "lost".to_owned(),
        };
        self.call_for_claim(Request::Extend, claim, Service::extend, describe).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.call_for_claim(Request::Release, claim, Service::release, |release| format!("{release:?}")).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        Ok(self.holders(name).await?.into_iter().next())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let name = name.clone();
        self.call(move |service| ready(service.memory.holders(&name))).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        safety::check_watch(&self.service, claim);
        self.subscribe(self.service.memory.watch(&self.service.interpret(claim), what)).await;
        let text = format_args!("host {}: notification for {} ({what:?})", self.network.host, claim.name);
        self.network.world.log(&[claim.name.as_str()], text);
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.subscribe(self.service.memory.watch_holder(name, seen)).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let name = name.clone();
        self.call(move |service| service.force_release(&name, only)).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let name = name.clone();
        self.call(move |service| ready(service.memory.queued_claims(&name))).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let name = name.clone();
        self.call(move |service| {
            if to > 0 {
                let text = format_args!("service {}: raises the watermark {name} to {to}", service.index);
                service.world.log(&[name.as_str()], text);
            }
            ready(service.memory.raise_watermark(&name, to))
        })
        .await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let after = after.cloned();
        self.call(move |service| ready(service.memory.list_watermarks(after.as_ref()))).await
    }
}

impl fmt::Debug for SimulatedBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimulatedBackend").field("client", &self.client).finish_non_exhaustive()
    }
}
