//! lock-core.
use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_core::{
    Backend, Capabilities, Credentials, Election, Error, FencingToken, Finding, Holder, Lease, Lock, LockClient,
    LockGuard, LockName, LockSet, PeriodicJob, Release, Result, Secret,
};
use static_assertions::assert_impl_all;

use super::{is, send};

const _: [fn(); 2] = [lock_core::report_progress, fencelock::backend::report_progress];
const _: fn(Error, Duration) -> Error = Error::with_retry_within;
const _: fn(Capabilities) = |value| is::<[bool; 2]>([value.extension_may_block, value.has_lock_delay]);

async fn backend_queued_claims(this: &dyn Backend, name: &LockName) -> Result<Vec<Holder>> {
    send(Backend::queued_claims(this, name)).await
}

const _: fn(&Credentials) = |value| is::<&Option<Secret>>(&value.session_token);

fn credentials_with_session_token(this: Credentials, token: impl Into<String>) -> Credentials {
    Credentials::with_session_token(this, token)
}

const _: fn(&LockClient, &str) -> Result<Vec<Holder>> = LockClient::list_blocking;
const _: fn(&LockClient) -> Result<Vec<Finding>> = LockClient::preflight_blocking;
const _: fn(&LockGuard, Duration) -> Result<()> = LockGuard::extend_blocking;
const _: fn(&LockSet, Duration) -> Result<()> = LockSet::extend_blocking;

const _: fn(&Lock) -> Result<Option<Holder>> = Lock::inspect_blocking;
const _: fn(&Lock) -> Result<Vec<Holder>> = Lock::holders_blocking;
const _: fn(&Lock) -> Result<Vec<Holder>> = Lock::waiters_blocking;
const _: fn(&Lock, Option<FencingToken>) -> Result<Release> = Lock::force_release_blocking;
const _: fn(&Lock) -> Result<Option<SystemTime>> = Lock::last_period_blocking;
const _: fn(&Lock) -> Result<()> = Lock::reset_period_blocking;
const _: fn(Lock, Duration) -> PeriodicJob = Lock::every;

fn lock_waiters(this: &Lock) -> impl Future<Output = Result<Vec<Holder>>> + Send + use<> {
    Lock::waiters(this)
}

fn lock_job(this: Lock, name: impl Into<String>) -> Lock {
    Lock::job(this, name)
}

const _: fn(&Election) -> bool = Election::has_resigned;

fn election_campaign_with<F, T>(this: &Election, work: F) -> impl Future<Output = Result<Option<T>>> + use<F, T>
where
    F: AsyncFnMut(Arc<Lease>) -> T,
{
    Election::campaign_with(this, work)
}

fn election_campaign_blocking<T>(this: &Election, work: impl FnMut(Arc<Lease>) -> T) -> Result<Option<T>> {
    Election::campaign_blocking(this, work)
}

assert_impl_all!(PeriodicJob: Clone, Debug, Send, Sync, Unpin);
const _: fn(fencelock::PeriodicJob) -> PeriodicJob = |value| value;
const _: fn(PeriodicJob) -> PeriodicJob = PeriodicJob::record_on_success;
const _: fn(&PeriodicJob) = PeriodicJob::stop;

fn periodic_job_run_once<F, B, T, E>(
    this: &PeriodicJob,
    work: F,
) -> impl Future<Output = Result<Result<Option<T>, E>>> + use<F, B, T, E>
where
    F: FnOnce(Arc<Lease>) -> B,
    B: Future<Output = Result<T, E>>,
{
    PeriodicJob::run_once(this, work)
}

fn periodic_job_run_until_stopped<F, E>(this: &PeriodicJob, work: F) -> impl Future<Output = Result<()>> + use<F, E>
where
    F: AsyncFnMut(Arc<Lease>) -> Result<(), E>,
    E: Display,
{
    PeriodicJob::run_until_stopped(this, work)
}

fn periodic_job_run_once_blocking<T, E>(
    this: &PeriodicJob,
    work: impl FnOnce(Arc<Lease>) -> Result<T, E>,
) -> Result<Result<Option<T>, E>> {
    PeriodicJob::run_once_blocking(this, work)
}

fn periodic_job_run_until_stopped_blocking<E: Display>(
    this: &PeriodicJob,
    work: impl FnMut(Arc<Lease>) -> Result<(), E>,
) -> Result<()> {
    PeriodicJob::run_until_stopped_blocking(this, work)
}

fn loops_can_be_spawned(election: &Election, job: &PeriodicJob) {
    tokio::spawn(election.campaign_with(async |_| ()));
    tokio::spawn(job.run_until_stopped(async |_| Ok::<(), String>(())));
}
