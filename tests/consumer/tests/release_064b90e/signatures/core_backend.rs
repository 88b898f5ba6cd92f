//! lock-core: the types that backends use.
use std::borrow::Cow;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use lock_core::{
    About, Attempt, Backend, Capabilities, Claim, Clock, Contention, Error, ExpiryClock, Extension, Fencing,
    FencingToken, Finding, Grant, Holder, Level, LockName, MemoryBackend, Notice, Order, OwnerId, Page, Place, Release,
    Restart, Result, Scope, TtlChange, TtlPer, Watching,
};
use serde::Serialize;
use static_assertions::assert_impl_all;

use super::{is, send};

assert_impl_all!(Scope: Copy, Debug, Display, Eq, Hash, Ord, Send, Sync);
const _: &[Scope] = Scope::ALL;
const _: &str = Scope::Process.meaning();
const _: () = assert!(matches!(Scope::Process.as_str().as_bytes(), b"process"));
const _: () = assert!(matches!(Scope::Host.as_str().as_bytes(), b"host"));
const _: () = assert!(matches!(Scope::Network.as_str().as_bytes(), b"network"));

assert_impl_all!(ExpiryClock: Copy, Debug, Display, Eq, Hash, Send, Sync);
const _: &[ExpiryClock] = ExpiryClock::ALL;
const _: &str = ExpiryClock::ServerMonotonic.meaning();
const _: () = assert!(matches!(ExpiryClock::ServerMonotonic.as_str().as_bytes(), b"server-monotonic"));
const _: () = assert!(matches!(ExpiryClock::ServerWall.as_str().as_bytes(), b"server-wall"));
const _: () = assert!(matches!(ExpiryClock::Client.as_str().as_bytes(), b"client"));

assert_impl_all!(TtlPer: Copy, Debug, Display, Eq, Hash, Send, Sync);
const _: &[TtlPer] = TtlPer::ALL;
const _: &str = TtlPer::Claim.meaning();
const _: () = assert!(matches!(TtlPer::Claim.as_str().as_bytes(), b"claim"));
const _: () = assert!(matches!(TtlPer::Session.as_str().as_bytes(), b"session"));

assert_impl_all!(TtlChange: Copy, Debug, Display, Eq, Hash, Send, Sync);
const _: &[TtlChange] = TtlChange::ALL;
const _: &str = TtlChange::Any.meaning();
const _: () = assert!(matches!(TtlChange::Any.as_str().as_bytes(), b"any"));
const _: () = assert!(matches!(TtlChange::Fixed.as_str().as_bytes(), b"fixed"));

assert_impl_all!(Fencing: Copy, Debug, Display, Eq, Hash, Send, Sync);
const _: &[Fencing] = Fencing::ALL;
const _: &str = Fencing::BestEffort.meaning();
const _: () = assert!(matches!(Fencing::BestEffort.as_str().as_bytes(), b"best-effort"));
const _: () = assert!(matches!(Fencing::Process.as_str().as_bytes(), b"process"));
const _: () = assert!(matches!(Fencing::ClockAssisted.as_str().as_bytes(), b"clock-assisted"));
const _: () = assert!(matches!(Fencing::Durable.as_str().as_bytes(), b"durable"));
const _: () = assert!(matches!(Fencing::Quorum.as_str().as_bytes(), b"quorum"));
const _: () = assert!(matches!(Fencing::Consensus.as_str().as_bytes(), b"consensus"));

assert_impl_all!(Order: Copy, Debug, Display, Eq, Hash, Send, Sync);
const _: &[Order] = Order::ALL;
const _: &str = Order::None.meaning();
const _: () = assert!(matches!(Order::None.as_str().as_bytes(), b"none"));
const _: () = assert!(matches!(Order::Fifo.as_str().as_bytes(), b"fifo"));

assert_impl_all!(Notice: Copy, Debug, Display, Eq, Hash, Send, Sync);
const _: &[Notice] = Notice::ALL;
const _: &str = Notice::Poll.meaning();
const _: () = assert!(matches!(Notice::Poll.as_str().as_bytes(), b"poll"));
const _: () = assert!(matches!(Notice::Push.as_str().as_bytes(), b"push"));

assert_impl_all!(Restart: Copy, Debug, Display, Eq, Hash, Ord, Send, Sync);
const _: &[Restart] = Restart::ALL;
const _: &str = Restart::Nothing.meaning();
const _: () = assert!(matches!(Restart::Nothing.as_str().as_bytes(), b"nothing"));
const _: () = assert!(matches!(Restart::Tokens.as_str().as_bytes(), b"tokens"));
const _: () = assert!(matches!(Restart::TokensNoHolders.as_str().as_bytes(), b"tokens-no-holders"));
const _: () = assert!(matches!(Restart::Everything.as_str().as_bytes(), b"everything"));

assert_impl_all!(Capabilities: Clone, Debug, Eq, Send, Serialize, Sync, Unpin);
const _: fn(Capabilities) -> Scope = |value| value.scope;
const _: fn(Capabilities) -> &'static str = |value| value.assumption;
const _: fn(Capabilities) -> ExpiryClock = |value| value.expiry_clock;
const _: fn(Capabilities) -> Duration = |value| value.expiry_slack;
const _: fn(Capabilities) -> u32 = |value| value.expiry_slack_percent;
const _: fn(Capabilities) -> TtlPer = |value| value.ttl_per;
const _: fn(Capabilities) -> Duration = |value| value.ttl_min;
const _: fn(Capabilities) -> Duration = |value| value.ttl_max;
const _: fn(Capabilities) -> TtlChange = |value| value.ttl_change;
const _: fn(Capabilities) -> Fencing = |value| value.fencing;
const _: fn(Capabilities) -> Order = |value| value.order;
const _: fn(Capabilities) -> Notice = |value| value.wakeup;
const _: fn(Capabilities) -> Notice = |value| value.loss;
const _: fn(Capabilities) -> Restart = |value| value.restart;
const _: fn(Capabilities) -> bool = |value| value.can_list;
const _: fn(Capabilities) -> bool = |value| value.can_force_release;

const fn capabilities_new(scope: Scope, assumption: &'static str) -> Capabilities {
    Capabilities::new(scope, assumption)
}

const _: fn(&Capabilities, Duration) -> Duration = Capabilities::longest_life;

assert_impl_all!(Claim: Clone, Debug, Send, Sync, Unpin);
const _: fn(Claim) -> LockName = |value| value.name;
const _: fn(Claim) -> OwnerId = |value| value.owner;
const _: fn(Claim) -> Duration = |value| value.ttl;
const _: fn(Claim) -> bool = |value| value.may_queue;
const _: fn(Claim) -> About = |value| value.about;
const _: fn(Claim) -> bool = |value| value.unsure;
const _: fn(Claim) -> Option<FencingToken> = |value| value.token;
const _: fn(Claim) -> Option<FencingToken> = |value| value.above;
const _: fn(Claim) -> Option<Place> = |value| value.place;
const _: fn(LockName, Duration) -> Claim = Claim::new;
const _: fn() -> Claim = Claim::on_trial;

async fn claim_try_out(this: &Claim, backend: &dyn Backend) -> Result<()> {
    send(Claim::try_out(this, backend)).await
}

assert_impl_all!(About: Clone, Debug, Display, Eq, FromStr, Send, Sync, Unpin);
const _: fn(About) -> Option<String> = |value| value.label;
const _: fn(About) -> Cow<'static, str> = |value| value.host;
const _: fn(About) -> u32 = |value| value.pid;
const _: fn(About) -> SystemTime = |value| value.since;
const _: fn() -> About = About::this_process;

assert_impl_all!(Place: Clone, Debug, Eq, Send, Sync, Unpin);

fn place_new(bytes: impl Into<Vec<u8>>) -> Place {
    Place::new(bytes)
}

const _: fn(&Place) -> &[u8] = Place::as_bytes;

assert_impl_all!(Finding: Clone, Debug, Send, Sync, Unpin);
const _: fn(Finding) -> Level = |value| value.level;
const _: fn(Finding) -> &'static str = |value| value.check;
const _: fn(Finding) -> String = |value| value.found;
const _: fn(Finding) -> String = |value| value.consequence;
const _: fn(Finding) -> String = |value| value.remedy;
const _: fn(Finding) -> Option<Error> = |value| value.error;

fn finding_good(check: &'static str, found: impl Into<String>) -> Finding {
    Finding::good(check, found)
}

fn finding_note(check: &'static str, found: impl Into<String>, consequence: impl Into<String>) -> Finding {
    Finding::note(check, found, consequence)
}

fn finding_warning(
    check: &'static str,
    found: impl Into<String>,
    consequence: impl Into<String>,
    remedy: impl Into<String>,
) -> Finding {
    Finding::warning(check, found, consequence, remedy)
}

fn finding_refused(check: &'static str, error: Error, remedy: impl Into<String>) -> Finding {
    Finding::refused(check, error, remedy)
}

fn finding_with_consequence(this: Finding, consequence: impl Into<String>) -> Finding {
    Finding::with_consequence(this, consequence)
}

const _: fn(Finding) -> Option<Error> = Finding::into_error;

assert_impl_all!(Level: Copy, Debug, Display, Hash, Ord, Send, Sync, Unpin);
const _: &[Level] = &[Level::Good, Level::Note, Level::Warning, Level::Refused];

assert_impl_all!(Holder: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(Holder) -> LockName = |value| value.name;
const _: fn(Holder) -> String = |value| value.owner;
const _: fn(Holder) -> Option<FencingToken> = |value| value.token;
const _: fn(Holder) -> Option<String> = |value| value.label;
const _: fn(Holder) -> Option<String> = |value| value.host;
const _: fn(Holder) -> Option<u32> = |value| value.pid;
const _: fn(Holder) -> Option<SystemTime> = |value| value.since;
const _: fn(Holder) -> Option<Duration> = |value| value.remaining;

fn holder_new(name: LockName, owner: impl Into<String>) -> Holder {
    Holder::new(name, owner)
}

const _: fn(Holder, FencingToken) -> Holder = Holder::with_token;
const _: fn(Holder, &About) -> Holder = Holder::with_about;
const _: fn(Holder, Duration) -> Holder = Holder::with_remaining;

assert_impl_all!(MemoryBackend: Backend, Clone, Debug, Default, Send, Sync, Unpin);
const _: fn() -> MemoryBackend = MemoryBackend::new;
const _: fn(Clock) -> MemoryBackend = MemoryBackend::with_clock;

assert_impl_all!(Attempt: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(Attempt) = |value| match value {
    Attempt::Granted(field) => is::<Grant>(field),
    Attempt::Contended(field) => is::<Contention>(field),
};

assert_impl_all!(Grant: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(Grant) -> FencingToken = |value| value.token;
const _: fn(Grant) -> Duration = |value| value.ttl;
const _: fn(Grant) -> Option<Place> = |value| value.place;

const fn grant_new(token: FencingToken, ttl: Duration) -> Grant {
    Grant::new(token, ttl)
}

const _: fn(Grant, Place) -> Grant = Grant::with_place;

assert_impl_all!(Contention: Clone, Debug, Default, Eq, Send, Sync, Unpin);
const _: fn(Contention) -> Option<Duration> = |value| value.retry_after;
const _: fn(Contention) -> Option<FencingToken> = |value| value.token;
const _: fn(Contention) -> Option<Place> = |value| value.place;

const fn contention_new() -> Contention {
    Contention::new()
}

const fn contention_with_retry_after(this: Contention, retry_after: Duration) -> Contention {
    Contention::with_retry_after(this, retry_after)
}

const fn contention_with_token(this: Contention, token: FencingToken) -> Contention {
    Contention::with_token(this, token)
}

const _: fn(Contention, Place) -> Contention = Contention::with_place;

assert_impl_all!(Extension: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(Extension) = |value| match value {
    Extension::Extended { ttl, place, .. } => is::<(Duration, Option<Place>)>((ttl, place)),
    Extension::Lost => (),
};

const fn extension_extended(ttl: Duration) -> Extension {
    Extension::extended(ttl)
}

const fn extension_extended_at(ttl: Duration, place: Place) -> Extension {
    Extension::extended_at(ttl, place)
}

assert_impl_all!(Release: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: fn(Release) = |value| match value {
    Release::Released | Release::NotHeld => (),
};

assert_impl_all!(Watching: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: &[Watching] = &[Watching::Turn, Watching::Grant];

assert_impl_all!(Page<Holder>: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(Page<Holder>) -> Vec<Holder> = |value| value.items;
const _: fn(Page<Holder>) -> Option<LockName> = |value| value.next;

const fn page_last<T>(items: Vec<T>) -> Page<T> {
    Page::last(items)
}

const fn page_and_more<T>(items: Vec<T>, after: LockName) -> Page<T> {
    Page::and_more(items, after)
}
