//! lock-redlock.
use std::fmt::Debug;
use std::hash::Hash;

use lock_redlock::rules::{Action, Decision, LockRecord, LockState};
use static_assertions::assert_impl_all;

assert_impl_all!(LockRecord: Clone, Copy, Debug, Default, Eq, Hash, Ord, Send, Sync, Unpin);
const _: fn(LockRecord) -> LockState = |value| value.state;
const _: fn(LockRecord) -> u64 = |value| value.ended;
const _: fn(&mut LockRecord, Action, u64) -> Decision = LockRecord::decide;

const _: fn(lock_redlock::RedisConfig) -> lock_redis::RedisConfig = |value| value;
