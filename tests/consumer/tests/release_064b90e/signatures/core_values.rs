//! lock-core: clocks, errors, names and tokens.
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::{Add, Sub};
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use lock_core::{BootTime, Clock, Error, ErrorKind, FencingToken, LockName, OwnerId, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use static_assertions::assert_impl_all;

use super::send;

assert_impl_all!(BootTime: Add<Duration>, Copy, Debug, DeserializeOwned, Hash);
assert_impl_all!(BootTime: Ord, Send, Serialize, Sub<Duration>, Sync, Unpin);

const fn boot_time_from_boot(elapsed: Duration) -> BootTime {
    BootTime::from_boot(elapsed)
}

const fn boot_time_since_boot(this: BootTime) -> Duration {
    BootTime::since_boot(this)
}

const fn boot_time_since(this: BootTime, earlier: BootTime) -> Duration {
    BootTime::since(this, earlier)
}

assert_impl_all!(Clock: Clone, Debug, Send, Sync, Unpin);
const _: fn() -> Clock = Clock::system;
const _: fn() -> Clock = Clock::tokio;

fn clock_ahead_by<T>(ahead: Duration, work: impl FnOnce() -> T) -> T {
    Clock::ahead_by(ahead, work)
}

const _: fn(&Clock) -> BootTime = Clock::now;
const _: fn(&Clock, Duration) = Clock::jump;

async fn clock_sleep_until(this: &Clock, moment: BootTime) {
    send(Clock::sleep_until(this, moment)).await
}

async fn clock_notice_jumps(this: &Clock) {
    send(Clock::notice_jumps(this)).await
}

const _: fn() -> SystemTime = Clock::wall;

assert_impl_all!(Error: Clone, Debug, Send, Sync, Unpin, std::error::Error);

assert_impl_all!(ErrorKind: Copy, Debug, Display, Eq, Hash, Send, Sync, Unpin);
const _: &[ErrorKind] = &[
    ErrorKind::Timeout,
    ErrorKind::Lost,
    ErrorKind::Unavailable,
    ErrorKind::Denied,
    ErrorKind::Unsupported,
    ErrorKind::InvalidName,
    ErrorKind::InvalidConfig,
    ErrorKind::Closed,
    ErrorKind::TokenRegression,
    ErrorKind::Unexpected,
];

fn error_new(kind: ErrorKind, message: impl Into<String>) -> Error {
    Error::new(kind, message)
}

fn error_with_source(this: Error, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::with_source(this, source)
}

const _: fn(Error, Duration) -> Error = Error::with_retry_after;
const _: fn(Error) -> Error = Error::without_effect;

fn error_in_context(this: Error, context: impl Display) -> Error {
    Error::in_context(this, context)
}

const _: fn(&Error) -> ErrorKind = Error::kind;
const _: fn(&Error) -> bool = Error::had_no_effect;
const _: fn(&Error) -> Option<Duration> = Error::retry_after;

assert_impl_all!(LockName: AsRef<str>, Clone, Debug, DeserializeOwned, Display, FromStr, Hash);
assert_impl_all!(LockName: Ord, Send, Serialize, Sync, TryFrom<&'static str>, TryFrom<String>, Unpin);
const _: usize = LockName::MAX_BYTES;

fn lock_name_new(name: impl Into<String>) -> Result<LockName> {
    LockName::new(name)
}

const _: fn(&LockName) -> &str = LockName::as_str;

assert_impl_all!(OwnerId: Copy, Debug, Display, FromStr, Hash, Ord, Send, Sync, Unpin);
const _: fn() -> OwnerId = OwnerId::random;

const fn owner_id_as_u128(this: OwnerId) -> u128 {
    OwnerId::as_u128(this)
}

assert_impl_all!(FencingToken: Copy, Debug, DeserializeOwned, Display, FromStr, Hash);
assert_impl_all!(FencingToken: Ord, Send, Serialize, Sync, TryFrom<u64>, Unpin);
const _: FencingToken = FencingToken::MAX;
const _: fn(u64) -> Result<FencingToken> = FencingToken::new;
const _: fn(FencingToken, Option<FencingToken>) -> Result<()> = FencingToken::check_rise;

const fn fencing_token_as_u64(this: FencingToken) -> u64 {
    FencingToken::as_u64(this)
}

const fn fencing_token_as_i64(this: FencingToken) -> i64 {
    FencingToken::as_i64(this)
}

const _: fn(FencingToken) -> String = FencingToken::to_padded;

assert_impl_all!(String: From<LockName>);
assert_impl_all!(u64: From<FencingToken>);
