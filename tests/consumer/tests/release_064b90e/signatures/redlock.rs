//! lock-redlock.
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Backend, Claim, LockName, LockUrl, OwnerId, Result};
use lock_redis::RedisConfig;
use lock_redis::parts::StoredGrant;
use lock_redlock::instance::{Answer, Instance, Request, Vote};
use lock_redlock::majority::Votes;
use lock_redlock::rules::{Action, Decision, Grant, LockState};
use lock_redlock::{Redis, RedlockBackend, RedlockConfig};
use static_assertions::assert_impl_all;

use super::is;

assert_impl_all!(RedlockBackend: Backend, Debug, Send, Sync, Unpin);
const _: fn(RedlockConfig) -> RedlockBackend = RedlockBackend::new;

fn redlock_backend_over<I: Instance>(
    servers: impl IntoIterator<Item = I>,
    longest_lease: Duration,
) -> RedlockBackend<I> {
    RedlockBackend::over(servers, longest_lease)
}

assert_impl_all!(RedlockConfig: Clone, Debug, Send, Sync, Unpin);
const _: Duration = RedlockConfig::LONGEST_LEASE;

fn redlock_config_new(servers: impl IntoIterator<Item = RedisConfig>) -> Result<RedlockConfig> {
    RedlockConfig::new(servers)
}

const _: fn(&LockUrl) -> Result<RedlockConfig> = RedlockConfig::from_url;
const _: fn(RedlockConfig, f64) -> RedlockConfig = RedlockConfig::with_drift;

assert_impl_all!(Request: Clone, Debug, Send, Sync, Unpin);
const _: fn(Request) -> LockName = |value| value.name;
const _: fn(Request) -> Action = |value| value.action;
const _: fn(Request) -> Duration = |value| value.ttl;
const _: fn(Request) -> String = |value| value.about;
const _: fn(Request) = |Request { name: _, action: _, ttl: _, about: _ }| ();
const _: fn(&Claim, Action) -> Arc<Request> = Request::new;

assert_impl_all!(Vote: Clone, Debug, Send, Sync, Unpin);
const _: fn(Vote) -> Answer = |value| value.answer;
const _: fn(Vote) -> Duration = |value| value.age;
const _: fn(Vote) = |Vote { answer: _, age: _ }| ();

assert_impl_all!(Answer: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(Answer) = |value| match value {
    Answer::Yes(field) => is::<Duration>(field),
    Answer::No(field) => is::<Option<StoredGrant>>(field),
    Answer::Below(field) => is::<u64>(field),
    Answer::OffTime(field) => is::<u64>(field),
};

assert_impl_all!(Votes: Copy, Debug, Default, Eq, Hash, Send, Sync, Unpin);
const _: fn(Votes) -> usize = |value| value.yes;
const _: fn(Votes) -> usize = |value| value.of_old;
const _: fn(Votes) = |Votes { yes: _, of_old: _ }| ();
const _: fn(&mut Votes, bool) = Votes::add;
const _: fn(Votes, usize) -> bool = Votes::carry;

const fn majority(servers: usize) -> usize {
    lock_redlock::majority::majority(servers)
}

assert_impl_all!(Redis: Debug, Display, Instance, Send, Sync, Unpin);
const _: fn(RedisConfig) -> Redis = Redis::new;
const _: Duration = lock_redlock::rules::TOKEN_WINDOW;
const _: Duration = lock_redlock::rules::FENCE_AHEAD;

assert_impl_all!(LockState: Copy, Debug, Default, Hash, Ord, Send, Sync, Unpin);
const _: fn(LockState) -> Option<Grant> = |value| value.held;
const _: fn(LockState) -> u64 = |value| value.fence;
const _: fn(LockState) = |LockState { held: _, fence: _ }| ();

assert_impl_all!(Grant: Copy, Debug, Hash, Ord, Send, Sync, Unpin);
const _: fn(Grant) -> OwnerId = |value| value.owner;
const _: fn(Grant) -> u64 = |value| value.token;
const _: fn(Grant) = |Grant { owner: _, token: _ }| ();

assert_impl_all!(Action: Copy, Debug, Hash, Ord, Send, Sync, Unpin);
const _: fn(Action) = |value| match value {
    Action::Acquire(field) => is::<Grant>(field),
    Action::Extend(field) => is::<Grant>(field),
    Action::Restore(field) => is::<Grant>(field),
    Action::Withdraw(field) => is::<Grant>(field),
    Action::End(field) => is::<Grant>(field),
    Action::TakeAway(field) => is::<Option<u64>>(field),
};

assert_impl_all!(Decision: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: fn(Decision) = |value| match value {
    Decision::Below(field) => is::<u64>(field),
    Decision::OffTime(field) => is::<u64>(field),
    Decision::Yes | Decision::No => (),
};
const _: fn(&mut LockState, Action, u64) -> Decision = LockState::decide;
