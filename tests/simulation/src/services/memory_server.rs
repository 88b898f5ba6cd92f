//! A lock service that wraps the memory backend. It behaves as the scenario specifies, and records in the ledger what
//! it stores.
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, LockName, MemoryBackend, Order, Place, Release,
    Result, TtlPer,
};

use crate::ledger::Ledger;
use crate::scenario::{Behavior, Queue};
use crate::world::World;

pub(crate) struct MemoryServer {
    pub(crate) world: Arc<World>,
    index: usize,
    pub(crate) behavior: Behavior,
    pub(crate) memory: MemoryBackend,
}

impl MemoryServer {
    pub(crate) fn new(world: &Arc<World>, index: usize) -> Self {
        let memory = MemoryBackend::with_clock(world.clock.clone());
        Self { world: Arc::clone(world), index, behavior: world.scenario.services[index], memory }
    }

    pub(crate) fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.memory.capabilities();
        capabilities.order = if self.behavior.queue == Queue::None { Order::None } else { Order::Fifo };
        capabilities.wakeup = self.behavior.notice;
        capabilities.loss = self.behavior.notice;
        capabilities.ttl_per = self.behavior.ttl_per;
        capabilities.extension_may_block = self.behavior.extension_may_block;
        capabilities
    }

    /// Returns `claim` as this service interprets it.
    pub(crate) fn interpret(&self, claim: &Claim) -> Claim {
        let mut claim = claim.clone();
        claim.may_queue &= self.behavior.queue != Queue::None;
        if self.behavior.halves_ttl {
            claim.ttl /= 2;
        }
        claim
    }

    pub(crate) fn try_acquire(&self, number: usize, claim: &Claim) -> Result<Attempt> {
        let mut attempt = ready(self.memory.try_acquire(claim))?;
        let now = self.world.now();
        let mut ledger = self.world.ledger();
        let record = &mut ledger.claims[number];
        let stored = &mut record.stored[self.index];
        match &mut attempt {
            Attempt::Granted(grant) => {
                stored.granted_until = Some(now + grant.ttl);
                stored.queued_until = Duration::ZERO;
                record.record_grant(now);
                grant.place = self.place("holding");
            }
            Attempt::Contended(contention) if claim.may_queue => {
                stored.queued_until = now + claim.ttl;
                contention.place = self.place("waiting");
            }
            Attempt::Contended(_) => {}
        }
        self.renew_session(&mut ledger, number);
        Ok(attempt)
    }

    pub(crate) fn extend(&self, number: usize, claim: &Claim) -> Result<Extension> {
        let mut extension = ready(self.memory.extend(claim))?;
        let mut ledger = self.world.ledger();
        if let Extension::Extended { ttl, place, .. } = &mut extension {
            ledger.claims[number].stored[self.index].granted_until = Some(self.world.now() + *ttl);
            *place = self.place("holding");
        }
        self.renew_session(&mut ledger, number);
        Ok(extension)
    }

    pub(crate) fn release(&self, number: usize, claim: &Claim) -> Result<Release> {
        let mut ledger = self.world.ledger();
        let stored = &mut ledger.claims[number].stored[self.index];
        stored.end_grant(self.world.now());
        stored.queued_until = Duration::ZERO;
        stored.has_release_arrived = true;
        ready(self.memory.release(claim))
    }

    pub(crate) fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let now = self.world.now();
        let mut ledger = self.world.ledger();
        for holder in ready(self.memory.holders(name))? {
            if only.is_none() || only == holder.token {
                let number = ledger.number_of(holder.owner.parse()?).expect("each claim is registered");
                let record = &mut ledger.claims[number];
                record.stored[self.index].end_grant(now);
                record.force_released_at.get_or_insert(now);
                self.world.log(&[name.as_str()], format_args!("service {}: force-releases claim {number}", self.index));
            }
        }
        ready(self.memory.force_release(name, only))
    }

    pub(crate) fn held(&self) -> Vec<LockName> {
        let holders = ready(self.memory.list("", None)).unwrap().items;
        let mut names = Vec::from_iter(holders.into_iter().map(|holder| holder.name));
        self.world.ledger().sort(&mut names);
        names
    }

    pub(crate) fn is_unused(&self, name: &LockName) -> bool {
        ready(self.memory.holders(name)).unwrap().is_empty()
            && ready(self.memory.queued_claims(name)).unwrap().is_empty()
    }

    fn place(&self, text: &str) -> Option<Place> {
        if self.behavior.queue == Queue::ByPlace { Some(Place::new(text)) } else { None }
    }

    /// Renews all grants of the client that made claim `number`, if the service has one TTL per session. On such a
    /// service, any request renews the whole session, so a grant that the client has forgotten does not expire.
    fn renew_session(&self, ledger: &mut Ledger, number: usize) {
        if self.behavior.ttl_per != TtlPer::Session {
            return;
        }
        let now = self.world.now();
        let client = ledger.claims[number].client;
        for record in ledger.claims.iter_mut().filter(|record| record.client == client && !record.is_abandoned) {
            let stored = &mut record.stored[self.index];
            if stored.is_granted(now)
                && let Ok(Extension::Extended { ttl, .. }) = ready(self.memory.extend(&record.claim))
            {
                stored.granted_until = Some(now + ttl);
            }
        }
    }
}

pub(crate) fn ready<T>(call: impl Future<Output = T>) -> T {
    call.now_or_never().expect("the memory backend responds immediately")
}
