//! Two services in memory, and the clients of each step.
use std::sync::Arc;
use std::time::Duration;

use lock_core::unstable::migration::{Migration, MigrationStatus};
use lock_core::{Attempt, Backend, Claim, Clock, FencingToken, LockClient, LockClientBuilder, LockName, TestLocks};
use tokio::runtime::Handle;

pub(crate) const TTL: Duration = Duration::from_secs(30);
pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// Every offset that a switch chooses is a multiple of this.
pub(crate) const MARGIN: u64 = 1_000_000_000_000;

/// The record of the migration. Its watermark is `10_000 * switches + offset / MARGIN`.
pub(crate) const RECORD: &str = "lockctl/migration/memory/0";

/// The old service's tokens start here, as those of Redis do.
const OLD_TOKENS: u64 = 1_800_000_000_000_000;

/// One of the two services.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Side {
    Old,
    New,
}

impl Side {
    pub(crate) const BOTH: [Self; 2] = [Self::Old, Self::New];
}

// The values of the two arguments of `Migration::switch`.
pub(crate) const FORWARD: bool = false;
pub(crate) const BACK: bool = true;
pub(crate) const COPY_WATERMARKS: bool = false;
pub(crate) const SKIP_COPY: bool = true;

pub(crate) struct Services {
    pub(crate) old: TestLocks,
    pub(crate) new: TestLocks,
    /// Shared by all clients, so that they agree on the period.
    clock: Clock,
}

impl Services {
    pub(crate) async fn new() -> Self {
        let old = TestLocks::new();
        let mut claim = Claim::on_trial();
        claim.above = FencingToken::new(OLD_TOKENS).ok();
        claim.try_out(&old).await.unwrap();
        Self { clock: old.clock().clone(), old, new: TestLocks::new() }
    }

    /// Replaces the old service with that of `other`.
    pub(crate) fn with_old(self, other: &Self) -> Self {
        Self { old: other.old.clone(), ..self }
    }

    /// Returns the same services in the opposite roles.
    pub(crate) fn swapped(&self) -> Self {
        Self { old: self.new.clone(), new: self.old.clone(), clock: self.clock.clone() }
    }

    pub(crate) fn side(&self, side: Side) -> &TestLocks {
        match side {
            Side::Old => &self.old,
            Side::New => &self.new,
        }
    }

    pub(crate) fn builders(&self) -> [LockClientBuilder; 2] {
        [&self.old, &self.new]
            .map(|locks| LockClient::builder(locks.clone()).clock(self.clock.clone()).on_runtime(Handle::current()))
    }

    pub(crate) fn old_only(&self, token_offset: u64) -> LockClient {
        let [old, _] = self.builders();
        old.token_offset(token_offset).build()
    }

    pub(crate) fn new_only(&self, token_offset: u64) -> LockClient {
        let [_, new] = self.builders();
        new.token_offset(token_offset).build()
    }

    /// Returns a migrating client, which uses both services.
    pub(crate) fn both(&self) -> LockClient {
        Migration::builder(self.builders(), "memory", 0).unwrap().build()
    }

    /// Returns the backend of a migrating client.
    pub(crate) fn backend(&self) -> Arc<dyn Backend> {
        Migration::builder(self.builders(), "memory", 0).unwrap().into_backend()
    }

    pub(crate) fn operator(&self) -> Migration {
        Migration::new(self.builders(), "memory", 0).unwrap()
    }

    pub(crate) async fn switch(&self) -> MigrationStatus {
        self.operator().switch(FORWARD, COPY_WATERMARKS).await.unwrap()
    }

    /// Returns the activity, the service's index and the lock of each outsider.
    pub(crate) async fn outsiders(&self) -> Vec<String> {
        let claims = self.operator().outsiders().await.unwrap().claims;
        claims.iter().map(|it| format!("{:?} {} {}", it.activity, it.service, it.claim.name)).collect()
    }

    /// Returns whether the old and the new service have a holder of the lock `a`.
    pub(crate) async fn held(&self) -> [bool; 2] {
        let name = name("a");
        [self.old.inspect(&name).await.unwrap().is_some(), self.new.inspect(&name).await.unwrap().is_some()]
    }
}

pub(crate) fn name(name: &str) -> LockName {
    LockName::new(name).unwrap()
}

/// Acquires and releases the lock `a`.
pub(crate) async fn token(locks: &LockClient) -> FencingToken {
    locks.lock("a").run(async |lease| lease.token()).await.unwrap()
}

/// Returns a claim on the lock `a` that may queue.
pub(crate) fn waiter() -> Claim {
    let mut claim = Claim::new(name("a"), TTL);
    claim.may_queue = true;
    claim
}

/// Sends one acquire request, and updates the claim as a client does.
pub(crate) async fn acquire(backend: &impl Backend, claim: &mut Claim) {
    match backend.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => {
            claim.token = Some(grant.token);
            claim.place = grant.place;
        }
        Attempt::Contended(contention) => claim.place = contention.place,
    }
}
