//! lock-core: clients, locks, guards and leases.
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Backend, BootTime, Capabilities, Clock, ErrorKind, FencingToken, Finding, Holder, Lease, LeaseState, Lock,
    LockClient, LockClientBuilder, LockGuard, LockName, LossReason, Lost, Op, OwnerId, Release, Result, TestLocks,
};
use static_assertions::assert_impl_all;
use tokio::runtime::Handle;

use super::send;

assert_impl_all!(LockGuard: Debug, Deref, Send, Sync, Unpin);
const _: fn(&LockGuard) -> Arc<Lease> = LockGuard::lease;
const _: fn(&LockGuard) -> Lost = LockGuard::lost;

async fn lock_guard_extend(this: &LockGuard, ttl: Duration) -> Result<()> {
    send(LockGuard::extend(this, ttl)).await
}

async fn lock_guard_release(this: &LockGuard) -> Result<Release> {
    send(LockGuard::release(this)).await
}

const _: fn(&LockGuard) -> Result<Release> = LockGuard::release_blocking;

assert_impl_all!(Lease: Debug, Send, Sync, Unpin);

assert_impl_all!(LeaseState: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: &[LeaseState] = &[LeaseState::Held, LeaseState::AtRisk, LeaseState::Lost, LeaseState::Released];
const _: fn(&Lease) -> &LockName = Lease::name;
const _: fn(&Lease) -> OwnerId = Lease::owner;
const _: fn(&Lease) -> FencingToken = Lease::token;
const _: fn(&Lease) -> Duration = Lease::ttl;
const _: fn(&Lease) -> Duration = Lease::remaining;
const _: fn(&Lease) -> BootTime = Lease::deadline;
const _: fn(&Lease) -> bool = Lease::is_held;
const _: fn(&Lease) -> LeaseState = Lease::state;
const _: fn(&Arc<Lease>) -> Lost = Lease::lost;

async fn lease_deadline_moved(this: &Lease, known: BootTime) {
    send(Lease::deadline_moved(this, known)).await
}

assert_impl_all!(Lock: Clone, Debug, Send, Sync, Unpin);
const _: fn(Lock, Duration) -> Lock = Lock::ttl;
const _: fn(Lock, Duration) -> Lock = Lock::wait;

fn lock_label(this: Lock, label: impl Into<String>) -> Lock {
    Lock::label(this, label)
}

const _: fn(Lock, bool) -> Lock = Lock::auto_extend;
const _: fn(Lock, Duration) -> Lock = Lock::min_hold;
const _: fn(Lock, Duration) -> Lock = Lock::max_hold;

async fn lock_acquire(this: &Lock) -> Result<LockGuard> {
    send(Lock::acquire(this)).await
}

async fn lock_try_acquire(this: &Lock) -> Result<Option<LockGuard>> {
    send(Lock::try_acquire(this)).await
}

const _: fn(&Lock) -> Result<LockGuard> = Lock::acquire_blocking;
const _: fn(&Lock) -> Result<Option<LockGuard>> = Lock::try_acquire_blocking;

async fn lock_run<F, B, T>(this: &Lock, body: F) -> Result<T>
where
    F: FnOnce(Arc<Lease>) -> B,
    B: Future<Output = T>,
{
    Lock::run(this, body).await
}

async fn lock_inspect(this: &Lock) -> Result<Option<Holder>> {
    send(Lock::inspect(this)).await
}

async fn lock_force_release(this: &Lock, only: Option<FencingToken>) -> Result<Release> {
    send(Lock::force_release(this, only)).await
}

assert_impl_all!(LossReason: Copy, Debug, Display, Eq, Hash, Send, Sync, Unpin);
const _: &[LossReason] =
    &[LossReason::Expired, LossReason::Gone, LossReason::MaxHold, LossReason::Closed, LossReason::Abandoned];

assert_impl_all!(Lost: Clone, Debug, Future, Send, Sync, Unpin);

assert_impl_all!(LockClient: Clone, Debug, Send, Sync, Unpin);

assert_impl_all!(LockClientBuilder: Debug, Send, Sync, Unpin);

fn lock_client_new(backend: impl Backend) -> LockClient {
    LockClient::new(backend)
}

fn lock_client_builder(backend: impl Backend) -> LockClientBuilder {
    LockClient::builder(backend)
}

fn lock_client_lock(this: &LockClient, name: impl Into<String>) -> Lock {
    LockClient::lock(this, name)
}

const _: fn(&LockClient) -> &Capabilities = LockClient::capabilities;

async fn lock_client_list(this: &LockClient, prefix: &str) -> Result<Vec<Holder>> {
    send(LockClient::list(this, prefix)).await
}

async fn lock_client_preflight(this: &LockClient) -> Result<Vec<Finding>> {
    send(LockClient::preflight(this)).await
}

async fn lock_client_close(this: &LockClient, deadline: Duration) -> Vec<LockName> {
    send(LockClient::close(this, deadline)).await
}

const _: fn(&LockClient, Duration) -> Result<Vec<LockName>> = LockClient::close_blocking;
const _: fn(LockClientBuilder, Duration) -> LockClientBuilder = LockClientBuilder::op_timeout;
const _: fn(LockClientBuilder, Duration) -> LockClientBuilder = LockClientBuilder::ttl;
const _: fn(LockClientBuilder, Duration) -> LockClientBuilder = LockClientBuilder::wait;

fn lock_client_builder_label(this: LockClientBuilder, label: impl Into<String>) -> LockClientBuilder {
    LockClientBuilder::label(this, label)
}

const _: fn(LockClientBuilder, u64) -> LockClientBuilder = LockClientBuilder::token_offset;
const _: fn(LockClientBuilder, Clock) -> LockClientBuilder = LockClientBuilder::clock;
const _: fn(LockClientBuilder, Handle) -> LockClientBuilder = LockClientBuilder::on_runtime;
const _: fn(&LockClientBuilder) -> Capabilities = LockClientBuilder::capabilities;
const _: fn(&LockClientBuilder) -> Result<()> = LockClientBuilder::check;
const _: fn(LockClientBuilder) -> Arc<dyn Backend> = LockClientBuilder::into_backend;
const _: fn(LockClientBuilder) -> LockClient = LockClientBuilder::build;

assert_impl_all!(TestLocks: Backend, Clone, Debug, Default, Send, Sync, Unpin);

assert_impl_all!(Op: Copy, Debug, Hash, Ord, Send, Sync, Unpin);
const _: &[Op] = &[Op::TryAcquire, Op::Extend, Op::Release, Op::Inspect, Op::Watch, Op::ForceRelease, Op::List];
const _: fn() -> TestLocks = TestLocks::new;
const _: fn(&TestLocks) -> LockClient = TestLocks::client;
const _: fn(&TestLocks) -> &Clock = TestLocks::clock;

async fn test_locks_hold_elsewhere(this: &TestLocks, name: &str) -> LockGuard {
    send(TestLocks::hold_elsewhere(this, name)).await
}

async fn test_locks_evict(this: &TestLocks, name: &str) {
    send(TestLocks::evict(this, name)).await
}

const _: fn(&TestLocks, Op, ErrorKind) = TestLocks::fail_next;
const _: fn(&TestLocks, Op) = TestLocks::lose_reply;
const _: fn(&TestLocks, Op, Duration) = TestLocks::delay_next;
const _: fn(&TestLocks, Op) = TestLocks::hang;
const _: fn(&TestLocks) = TestLocks::heal;
const _: fn(&TestLocks, Op) -> u64 = TestLocks::calls;

fn lock_run_is_send(lock: &Lock) -> impl Send {
    lock.run(|_| async {})
}
