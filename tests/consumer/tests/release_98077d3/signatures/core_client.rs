//! lock-core: clients, locks, guards and leases.
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_core::{
    Election, FencingToken, Finding, Holder, Lease, LeaseState, Lock, LockClient, LockClientBuilder, LockGuard,
    LockName, Mode, MultiLock, Observer, Op, OwnerId, Permit, Release, Result, Semaphore, TestLocks,
};
use static_assertions::assert_impl_all;

use super::send;

const _: fn(&Lease) -> Mode = Lease::mode;
const _: fn(&Lease) -> Option<usize> = Lease::slot;

assert_impl_all!(Lock: IntoFuture<Output = Result<LockGuard>>);

fn lock_acquire(this: &Lock) -> impl Future<Output = Result<LockGuard>> + Send + use<> {
    Lock::acquire(this)
}

fn lock_try_acquire(this: &Lock) -> impl Future<Output = Result<Option<LockGuard>>> + Send + use<> {
    Lock::try_acquire(this)
}

fn lock_try_acquire_for(this: &Lock, wait: Duration) -> impl Future<Output = Result<Option<LockGuard>>> + Send + use<> {
    Lock::try_acquire_for(this, wait)
}

const _: fn(&Lock, Duration) -> Result<Option<LockGuard>> = Lock::try_acquire_for_blocking;

fn lock_run_blocking<T>(this: &Lock, body: impl FnOnce(Arc<Lease>) -> T) -> Result<T> {
    Lock::run_blocking(this, body)
}

const _: fn(&Lock) -> &str = Lock::name;
const _: fn(&Lock) -> Mode = Lock::mode;
const _: fn(Lock) -> Lock = Lock::shared;

fn lock_inspect(this: &Lock) -> impl Future<Output = Result<Option<Holder>>> + Send + use<> {
    Lock::inspect(this)
}

fn lock_holders(this: &Lock) -> impl Future<Output = Result<Vec<Holder>>> + Send + use<> {
    Lock::holders(this)
}

fn lock_force_release(this: &Lock, only: Option<FencingToken>) -> impl Future<Output = Result<Release>> + Send + use<> {
    Lock::force_release(this, only)
}

fn lock_run<F, B, T>(this: &Lock, body: F) -> impl Future<Output = Result<T>> + use<F, B, T>
where
    F: FnOnce(Arc<Lease>) -> B,
    B: Future<Output = T>,
{
    Lock::run(this, body)
}

const _: fn(&Lock) -> Observer = Lock::observe;

fn lock_run_once_per<F, B, T>(
    this: &Lock,
    period: Duration,
    body: F,
) -> impl Future<Output = Result<Option<T>>> + use<F, B, T>
where
    F: FnOnce(Arc<Lease>) -> B,
    B: Future<Output = T>,
{
    Lock::run_once_per(this, period, body)
}

fn lock_succeed_once_per<F, B, T, E>(
    this: &Lock,
    period: Duration,
    body: F,
) -> impl Future<Output = Result<Option<Result<T, E>>>> + use<F, B, T, E>
where
    F: FnOnce(Arc<Lease>) -> B,
    B: Future<Output = Result<T, E>>,
{
    Lock::succeed_once_per(this, period, body)
}

fn lock_run_once_per_blocking<T>(
    this: &Lock,
    period: Duration,
    body: impl FnOnce(Arc<Lease>) -> T,
) -> Result<Option<T>> {
    Lock::run_once_per_blocking(this, period, body)
}

fn lock_succeed_once_per_blocking<T, E>(
    this: &Lock,
    period: Duration,
    body: impl FnOnce(Arc<Lease>) -> Result<T, E>,
) -> Result<Option<Result<T, E>>> {
    Lock::succeed_once_per_blocking(this, period, body)
}

fn lock_last_period(this: &Lock) -> impl Future<Output = Result<Option<SystemTime>>> + Send + use<> {
    Lock::last_period(this)
}

fn lock_reset_period(this: &Lock) -> impl Future<Output = Result<()>> + Send + use<> {
    Lock::reset_period(this)
}

fn lock_client_list(this: &LockClient, prefix: &str) -> impl Future<Output = Result<Vec<Holder>>> + Send + use<> {
    LockClient::list(this, prefix)
}

fn lock_client_preflight(this: &LockClient) -> impl Future<Output = Result<Vec<Finding>>> + Send + use<> {
    LockClient::preflight(this)
}

fn lock_client_close(this: &LockClient, deadline: Duration) -> impl Future<Output = Vec<LockName>> + Send + use<> {
    LockClient::close(this, deadline)
}

fn lock_client_election(this: &LockClient, name: impl Into<String>) -> Election {
    LockClient::election(this, name)
}

fn lock_client_all(this: &LockClient, locks: impl IntoIterator<Item = Lock>) -> MultiLock {
    LockClient::all(this, locks)
}

fn lock_client_semaphore(this: &LockClient, name: impl Into<String>, permits: usize) -> Semaphore {
    LockClient::semaphore(this, name, permits)
}

const _: fn(LockClientBuilder, Duration) -> LockClientBuilder = LockClientBuilder::connect_timeout;
const _: fn(LockClientBuilder, bool) -> LockClientBuilder = LockClientBuilder::lock_name_labels;

assert_impl_all!(LockGuard: From<Permit>);
const _: fn(LockGuard) -> Result<()> = LockGuard::finish_blocking;
const _: fn(&LockGuard) -> &LockName = LockGuard::name;
const _: fn(&LockGuard) -> OwnerId = LockGuard::owner;
const _: fn(&LockGuard) -> Mode = LockGuard::mode;
const _: fn(&LockGuard) -> FencingToken = LockGuard::token;
const _: fn(&LockGuard) -> Duration = LockGuard::ttl;
const _: fn(&LockGuard) -> Duration = LockGuard::remaining;
const _: fn(&LockGuard) -> bool = LockGuard::is_held;
const _: fn(&LockGuard) -> LeaseState = LockGuard::state;

async fn lock_guard_finish(this: LockGuard) -> Result<()> {
    send(LockGuard::finish(this)).await
}

const _: Op = Op::WatchHolder;
const _: Op = Op::ReadWatermark;
const _: Op = Op::RaiseWatermark;
const _: Op = Op::ClearWatermark;

async fn test_locks_hold_shared_elsewhere(this: &TestLocks, name: &str) -> LockGuard {
    send(TestLocks::hold_shared_elsewhere(this, name)).await
}

async fn test_locks_hold_permit_elsewhere(this: &TestLocks, name: &str, permits: usize) -> Permit {
    send(TestLocks::hold_permit_elsewhere(this, name, permits)).await
}

async fn test_locks_evict_permit(this: &TestLocks, name: &str, slot: usize) {
    send(TestLocks::evict_permit(this, name, slot)).await
}
