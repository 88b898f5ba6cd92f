//! A wrapper around a client's backend, which reports the backend's calls to the checks and to the trace.
use std::fmt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;

use futures_util::FutureExt;
use lock_core::internal::TAKEOVER_MARK_PREFIX;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Error, ErrorKind, Extension, FencingToken, Holder, LockName, Release,
    Result, Watching, async_trait,
};
use tokio::time::timeout;

use crate::faults::Fault;
use crate::safety::{self, Request};
use crate::services::{FORCE_RELEASE, Network, Service};
use crate::takeover_time::{Step, TimedRequest};
use crate::{orderly_checks, period_checks};

pub(crate) struct ObservedBackend {
    pub(crate) network: Arc<Network>,
    pub(crate) service: Service,
    pub(crate) backend: Arc<dyn Backend>,
}

impl ObservedBackend {
    /// Registers `claim`, checks and logs the request, and then awaits `call` and logs its response.
    async fn observe<T: Sync>(
        &self,
        request: Request,
        claim: &Claim,
        call: impl Future<Output = Result<T>>,
        describe: fn(&T) -> String,
    ) -> Result<T> {
        let Network { world, host, service, .. } = &*self.network;
        let name = claim.name.as_str();
        let number = world.ledger().register(claim, self.network.client, world.now());
        let operation = world.ledger().claims[number].operation;
        let log = |text: fmt::Arguments<'_>| match operation {
            Some(operation) => world.log(&[name], format_args!("host {host} op {operation} claim {number}: {text}")),
            None => world.log(&[name], format_args!("host {host} claim {number}: {text}")),
        };
        log(format_args!("{request:?} {name} at service {service}"));
        safety::check_request(world, *service, number, request, claim);
        let response = call.await;
        match &response {
            Ok(response) => log(format_args!("  -> {}", fmt::from_fn(|f| f.write_str(&describe(response))))),
            Err(error) => log(format_args!("  -> {}: {error}", error.kind())),
        }
        response
    }

    /// Raises the watermark `name`, which is the takeover mark of `lock`.
    async fn raise_mark(&self, lock: &LockName, name: &LockName, to: u64) -> Result<u64> {
        let Network { world, client, host, service, .. } = &*self.network;
        if self.network.suffers(Fault::MarkRefusal) {
            world.log(&[lock.as_str()], format_args!("host {host}: its request for {name} is refused"));
            return Err(Error::new(ErrorKind::Unavailable, "refused").without_effect());
        }
        let request = TimedRequest::start(&self.network, Step::Mark, lock);
        let response = AssertUnwindSafe(self.backend.raise_watermark(name, to)).catch_unwind().await;
        let mark = match response {
            Ok(result) => result?,
            Err(panic) => {
                for record in &mut world.ledger().claims {
                    if record.client == *client && record.name() == lock {
                        record.has_panicked = true;
                        record.is_abandoned |= record.has_sent_release();
                    }
                }
                resume_unwind(panic)
            }
        };
        world
            .log(&[lock.as_str()], format_args!("host {host}: has raised {name} to {to} at service {service}: {mark}"));
        if to == 0 {
            request.record_read(mark);
            orderly_checks::record_read(world, *client, (lock.clone(), *service), mark);
        } else {
            orderly_checks::check_raise(world, *client, (lock.clone(), *service), to);
        }
        if self.network.suffers(Fault::LostGrant) {
            self.service.lose_grants(lock);
        }
        Ok(mark)
    }

    async fn acquire_unless_cancelled(&self, claim: &Claim) -> Result<Attempt> {
        let call = claim.try_acquire_on(&*self.backend);
        if !self.network.suffers(Fault::Cancellation) {
            return call.await;
        }
        let cancelled = |_| Err(Error::new(ErrorKind::Unavailable, "the call was cancelled"));
        timeout(self.network.world.scenario.latency(), call).await.unwrap_or_else(cancelled)
    }
}

#[async_trait]
impl Backend for ObservedBackend {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&*self.backend)
    }

    fn capabilities(&self) -> Capabilities {
        self.backend.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let describe = |attempt: &Attempt| match attempt {
            Attempt::Granted(grant) => format!("granted for {:?}, token {}", grant.ttl, grant.token),
            Attempt::Contended(_) => "contended".to_owned(),
        };
        let response = self.observe(Request::Acquire, claim, self.acquire_unless_cancelled(claim), describe).await;
        if matches!(response, Ok(Attempt::Granted(_))) && self.network.suffers(Fault::LostGrant) {
            self.service.lose_grants(&claim.name);
        }
        response
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let describe = |extension: &Extension| match extension {
            Extension::Extended { ttl, .. } => format!("extended to {ttl:?}"),
            Extension::Lost => "lost".to_owned(),
        };
        let _request = TimedRequest::start(&self.network, Step::Extension, &claim.name);
        self.observe(Request::Extend, claim, self.backend.extend(claim), describe).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let Network { world, service, .. } = &*self.network;
        let describe = |release: &Release| format!("{release:?}");
        let response = self.observe(Request::Release, claim, self.backend.release(claim), describe).await;
        let number = world.ledger().number_of(claim.owner).expect("each claim is registered");
        match &response {
            Ok(_) => safety::check_released(world, *service, number),
            Err(error) => world.ledger().claims[number].is_abandoned |= error.kind() == ErrorKind::Denied,
        }
        response
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.backend.inspect(name).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        let Network { world, host, service, .. } = &*self.network;
        safety::check_watch(world, *service, claim);
        self.backend.watch(claim, what).await;
        world.log(&[claim.name.as_str()], format_args!("host {host}: notification for {} ({what:?})", claim.name));
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        FORCE_RELEASE.scope(only, self.backend.force_release(name, only)).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let Network { world, host, service, .. } = &*self.network;
        if let Some(lock) = name.as_str().strip_prefix(TAKEOVER_MARK_PREFIX) {
            return self.raise_mark(&lock.parse()?, name, to).await;
        }
        // Raising a watermark to 0 only reads it.
        if to == 0 {
            return self.backend.raise_watermark(name, to).await;
        }
        world.log(&[name.as_str()], format_args!("host {host}: raises {name} to {to} at service {service}"));
        let raise = period_checks::record_raise(world, self.network.client, name, to);
        let watermark = self.backend.raise_watermark(name, to).await?;
        world.ledger().raises[raise].confirmed_at = Some(world.now());
        Ok(watermark)
    }

    fn has_independent_watches(&self) -> bool {
        self.backend.has_independent_watches()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        self.backend.can_pipeline_hand_off()
    }
}

impl fmt::Debug for ObservedBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observed").field("client", &self.network.client).finish_non_exhaustive()
    }
}
