//! lock-core: semaphores, sets of locks and elections.
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use lock_core::{
    Election, Error, FencingToken, Holder, Leader, Lease, LeaseSet, Lock, LockGuard, LockName, LockSet, LossReason,
    MultiLock, Observer, Permit, Release, Result, Semaphore,
};
use static_assertions::assert_impl_all;

use super::{is, send};

assert_impl_all!(Election: Clone, Debug, Send, Sync, Unpin);
const _: fn(Election, Duration) -> Election = Election::ttl;

fn election_label(this: Election, label: impl Into<String>) -> Election {
    Election::label(this, label)
}

fn election_campaign<F, B, T>(this: &Election, work: F) -> impl Future<Output = Result<Option<T>>> + use<F, B, T>
where
    F: FnMut(Arc<Lease>) -> B,
    B: Future<Output = T>,
{
    Election::campaign(this, work)
}

const _: fn(&Election) = Election::resign;
const _: fn(&Election) -> bool = Election::is_leader;
const _: fn(&Election) -> Observer = Election::observe;

assert_impl_all!(Leader: Clone, Debug, Send, Sync, Unpin);
const _: fn(Leader) = |value| {
    if let Leader::Is(field) = value {
        is::<Holder>(field)
    }
};
const _: Leader = Leader::Nobody;
const _: fn(Leader) = |value| {
    if let Leader::Unknown(field) = value {
        is::<Error>(field)
    }
};

assert_impl_all!(LeaseSet: Clone, Debug, Send, Sync, Unpin);
const _: fn(&LeaseSet, &str) -> Option<FencingToken> = LeaseSet::token;

fn lease_set_iter(this: &LeaseSet) -> impl ExactSizeIterator<Item = &Arc<Lease>> {
    LeaseSet::iter(this)
}

const _: fn(&LeaseSet) -> bool = LeaseSet::is_held;
const _: fn(&LeaseSet) -> Duration = LeaseSet::remaining;

fn lease_set_lost(this: &LeaseSet) -> impl Future<Output = (LockName, LossReason)> + Send + use<> {
    LeaseSet::lost(this)
}

assert_impl_all!(LockSet: Debug, Deref<Target = LeaseSet>, Send, Sync, Unpin);
const _: fn(&LockSet) -> LeaseSet = LockSet::leases;
const _: fn(LockSet) -> Vec<LockGuard> = LockSet::into_guards;

async fn lock_set_extend(this: &LockSet, ttl: Duration) -> Result<()> {
    send(LockSet::extend(this, ttl)).await
}

async fn lock_set_finish(this: LockSet) -> Result<()> {
    send(LockSet::finish(this)).await
}

async fn lock_set_release(this: &LockSet) -> Result<Release> {
    send(LockSet::release(this)).await
}

const _: fn(LockSet) -> Result<()> = LockSet::finish_blocking;
const _: fn(&LockSet) -> Result<Release> = LockSet::release_blocking;

assert_impl_all!(MultiLock: Clone, Debug, IntoFuture<Output = Result<LockSet>>, Send, Sync, Unpin);
const _: fn(MultiLock, Duration) -> MultiLock = MultiLock::ttl;
const _: fn(MultiLock, Duration) -> MultiLock = MultiLock::wait;

fn multi_lock_label(this: MultiLock, label: impl Into<String>) -> MultiLock {
    MultiLock::label(this, label)
}

const _: fn(MultiLock, bool) -> MultiLock = MultiLock::auto_extend;
const _: fn(MultiLock, Duration) -> MultiLock = MultiLock::min_hold;
const _: fn(MultiLock, Duration) -> MultiLock = MultiLock::max_hold;

fn multi_lock_acquire(this: &MultiLock) -> impl Future<Output = Result<LockSet>> + Send + use<> {
    MultiLock::acquire(this)
}

fn multi_lock_try_acquire(this: &MultiLock) -> impl Future<Output = Result<Option<LockSet>>> + Send + use<> {
    MultiLock::try_acquire(this)
}

fn multi_lock_run<F, B, T>(this: &MultiLock, body: F) -> impl Future<Output = Result<T>> + use<F, B, T>
where
    F: FnOnce(LeaseSet) -> B,
    B: Future<Output = T>,
{
    MultiLock::run(this, body)
}

fn multi_lock_run_blocking<T>(this: &MultiLock, body: impl FnOnce(LeaseSet) -> T) -> Result<T> {
    MultiLock::run_blocking(this, body)
}

fn multi_lock_try_acquire_for(
    this: &MultiLock,
    wait: Duration,
) -> impl Future<Output = Result<Option<LockSet>>> + Send + use<> {
    MultiLock::try_acquire_for(this, wait)
}

const _: fn(&MultiLock) -> Result<LockSet> = MultiLock::acquire_blocking;
const _: fn(&MultiLock) -> Result<Option<LockSet>> = MultiLock::try_acquire_blocking;
const _: fn(&MultiLock, Duration) -> Result<Option<LockSet>> = MultiLock::try_acquire_for_blocking;

assert_impl_all!(Observer: Debug, Send, Stream<Item = Leader>, Unpin);

async fn observer_next(this: &mut Observer) -> Option<Leader> {
    send(Observer::next(this)).await
}

const _: fn(&mut Observer) -> Result<Option<Leader>> = Observer::next_blocking;

assert_impl_all!(Permit: Debug, Deref<Target = LockGuard>, Send, Sync, Unpin);
const _: fn(&Permit) -> usize = Permit::slot;

async fn permit_finish(this: Permit) -> Result<()> {
    send(Permit::finish(this)).await
}

const _: fn(Permit) -> Result<()> = Permit::finish_blocking;

assert_impl_all!(Semaphore: Clone, Debug, IntoFuture<Output = Result<Permit>>, Send, Sync, Unpin);
const _: usize = Semaphore::MAX_PERMITS;
const _: fn(&Semaphore) -> &str = Semaphore::name;
const _: fn(&Semaphore) -> usize = Semaphore::permits;
const _: fn(&Semaphore, usize) -> Lock = Semaphore::slot;
const _: fn(Semaphore, Duration) -> Semaphore = Semaphore::ttl;
const _: fn(Semaphore, Duration) -> Semaphore = Semaphore::wait;

fn semaphore_label(this: Semaphore, label: impl Into<String>) -> Semaphore {
    Semaphore::label(this, label)
}

const _: fn(Semaphore, bool) -> Semaphore = Semaphore::auto_extend;
const _: fn(Semaphore, Duration) -> Semaphore = Semaphore::min_hold;
const _: fn(Semaphore, Duration) -> Semaphore = Semaphore::max_hold;

fn semaphore_acquire(this: &Semaphore) -> impl Future<Output = Result<Permit>> + Send + use<> {
    Semaphore::acquire(this)
}

fn semaphore_try_acquire(this: &Semaphore) -> impl Future<Output = Result<Option<Permit>>> + Send + use<> {
    Semaphore::try_acquire(this)
}

fn semaphore_run<F, B, T>(this: &Semaphore, body: F) -> impl Future<Output = Result<T>> + use<F, B, T>
where
    F: FnOnce(usize, Arc<Lease>) -> B,
    B: Future<Output = T>,
{
    Semaphore::run(this, body)
}

fn semaphore_run_blocking<T>(this: &Semaphore, body: impl FnOnce(usize, Arc<Lease>) -> T) -> Result<T> {
    Semaphore::run_blocking(this, body)
}

fn semaphore_try_acquire_for(
    this: &Semaphore,
    wait: Duration,
) -> impl Future<Output = Result<Option<Permit>>> + Send + use<> {
    Semaphore::try_acquire_for(this, wait)
}

const _: fn(&Semaphore) -> Result<Permit> = Semaphore::acquire_blocking;
const _: fn(&Semaphore) -> Result<Option<Permit>> = Semaphore::try_acquire_blocking;
const _: fn(&Semaphore, Duration) -> Result<Option<Permit>> = Semaphore::try_acquire_for_blocking;
