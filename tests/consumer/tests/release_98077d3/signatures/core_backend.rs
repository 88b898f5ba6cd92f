//! lock-core: values, and the types that backends use.
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Credentials, CredentialsProvider, Error, Fencing, Finding, Holder, LockName,
    LockUrl, Mode, Page, Password, Result, Secret, Timeouts, Tls, TtlPer,
};
use serde::Serialize;
use static_assertions::assert_impl_all;

use super::{is, send};

const _: fn(lock_core::Ceiling) -> TtlPer = |value| value;
const _: () = assert!(matches!(Fencing::DurableClockAssisted.as_str().as_bytes(), b"durable-clock-assisted"));
const _: () = assert!(matches!(Mode::Exclusive.as_str().as_bytes(), b"exclusive"));
const _: () = assert!(matches!(Mode::Shared.as_str().as_bytes(), b"shared"));

async fn backend_try_acquire_shared<T: Backend>(this: &T, claim: &Claim) -> Result<Attempt> {
    send(T::try_acquire_shared(this, claim)).await
}

async fn backend_holders<T: Backend>(this: &T, name: &LockName) -> Result<Vec<Holder>> {
    send(T::holders(this, name)).await
}

async fn backend_watch_holder<T: Backend>(this: &T, name: &LockName, seen: Option<&Holder>) {
    send(T::watch_holder(this, name, seen)).await
}

async fn backend_raise_watermark<T: Backend>(this: &T, name: &LockName, to: u64) -> Result<u64> {
    send(T::raise_watermark(this, name, to)).await
}

async fn backend_clear_watermark<T: Backend>(this: &T, name: &LockName) -> Result<()> {
    send(T::clear_watermark(this, name)).await
}

async fn backend_list_watermarks<T: Backend>(this: &T, after: Option<&LockName>) -> Result<Page<LockName>> {
    send(T::list_watermarks(this, after)).await
}

async fn backend_quick_preflight<T: Backend>(this: &T, ttl: Duration) -> Vec<Finding> {
    send(T::quick_preflight(this, ttl)).await
}

fn backend_set_timeouts<T: Backend>(this: &T, timeouts: Timeouts) {
    T::set_timeouts(this, timeouts)
}

fn backend_needs_connection<T: Backend>(this: &T) -> bool {
    T::needs_connection(this)
}

const _: fn(Capabilities) -> TtlPer = |value| value.ceiling;
const _: fn(Capabilities) -> bool = |value| value.can_share;
const _: fn(Capabilities) -> bool = |value| value.has_watermarks;
const _: fn(Capabilities) -> bool = |value| value.extension_may_block;

const _: fn(Claim) -> Mode = |value| value.mode;

const _: Fencing = Fencing::DurableClockAssisted;

assert_impl_all!(Holder: Serialize);
const _: fn(Holder) -> Mode = |value| value.mode;
const _: fn(Holder, Mode) -> Holder = Holder::with_mode;

assert_impl_all!(Mode: Clone, Copy, Debug, Default, Display, Eq, Hash, Send, Sync, Unpin);
const _: Mode = Mode::Exclusive;
const _: Mode = Mode::Shared;

const fn mode_as_str(this: Mode) -> &'static str {
    Mode::as_str(this)
}

const fn mode_conflicts_with(this: Mode, other: Mode) -> bool {
    Mode::conflicts_with(this, other)
}

assert_impl_all!(Timeouts: Clone, Copy, Debug, Default, Eq, Send, Sync, Unpin);
const _: fn(Timeouts) -> Duration = |value| value.op_timeout;
const _: fn(Timeouts) -> Duration = |value| value.connect_timeout;
const _: fn(&Timeouts) -> Duration = Timeouts::request_timeout;

const _: fn(Error) -> Error = Error::with_possible_effect;
const _: fn(&Error) -> bool = Error::is_retryable;

assert_impl_all!(Credentials: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(Credentials) -> Option<String> = |value| value.user;
const _: fn(Credentials) -> Secret = |value| value.password;

fn credentials_new(password: impl Into<String>) -> Credentials {
    Credentials::new(password)
}

fn credentials_with_user(this: Credentials, user: impl Into<String>) -> Credentials {
    Credentials::with_user(this, user)
}

assert_impl_all!(CredentialsProvider: Clone, Debug, Eq, Send, Sync, Unpin);

fn credentials_provider_new<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> CredentialsProvider
where
    F: Future<Output = Result<Credentials, E>> + Send + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    CredentialsProvider::new(fetch)
}

async fn credentials_provider_fetch(this: &CredentialsProvider) -> Result<Credentials> {
    send(CredentialsProvider::fetch(this)).await
}

const _: fn(LockUrl, CredentialsProvider) -> LockUrl = LockUrl::with_credentials;

const _: fn(Password) = |value| {
    if let Password::Provider(field) = value {
        is::<CredentialsProvider>(field)
    }
};

fn tls_with_server_name(this: Tls, name: impl Into<String>) -> Tls {
    Tls::with_server_name(this, name)
}

const _: fn(Tls) -> Tls = Tls::without_verification;
const _: fn(&Tls) -> Option<&str> = Tls::server_name;
const _: fn(&Tls) -> bool = Tls::verifies_server;
