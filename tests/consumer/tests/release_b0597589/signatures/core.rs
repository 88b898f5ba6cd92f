//! lock-core, lock-config and lock-record.
use std::fmt::Debug;
use std::hash::Hash;
use std::path::PathBuf;
use std::time::Duration;

use lock_config::{Scheme, SchemeProperties};
use lock_core::{Backend, Capabilities, Error, Finding, Lease, LockClientBuilder, LockUrl, Result, Weakness};
use lock_record::{Durability, Properties, ServerTime, Store, Stored};
use static_assertions::assert_impl_all;

use super::is;

const _: fn(LockClientBuilder, &str) -> Result<LockClientBuilder> = LockClientBuilder::namespace;
const _: fn(LockClientBuilder, Duration) -> Result<LockClientBuilder> = LockClientBuilder::takeover_delay;
const _: fn(&Lease) -> Option<Error> = Lease::last_failure;

fn backend_server_addresses(this: &dyn Backend) -> Vec<String> {
    Backend::server_addresses(this)
}

const fn capabilities_takeover_delay(this: &Capabilities) -> Option<Duration> {
    Capabilities::takeover_delay(this)
}

const _: fn(Capabilities) = |value| {
    is::<Option<Duration>>(value.default_ttl_limit);
    is::<[bool; 3]>([value.is_failover_safe, value.is_clock_jump_safe, value.allows_eviction]);
    is::<[bool; 2]>([value.has_best_effort_order, value.is_sharded]);
};

assert_impl_all!(Weakness: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: [fencelock::backend::Weakness; 6] = [
    Weakness::LostWrites,
    Weakness::TokenReset,
    Weakness::UnsafeFailover,
    Weakness::SingleServer,
    Weakness::Eviction,
    Weakness::NoSharedLocks,
];
const _: [fn(Finding, Weakness) -> Finding; 2] = [Finding::with_weakness, Finding::with_possible_weakness];
const _: fn(Finding) = |value| is::<[Vec<Weakness>; 2]>([value.weaknesses, value.possible_weaknesses]);

const _: fn(Scheme) -> Scheme = Scheme::with_timeout_options;
const _: fn(Scheme, fencelock::backend::SchemeProperties) -> Scheme = Scheme::with_properties;

assert_impl_all!(SchemeProperties: Copy, Debug, Default, Send, Sync, Unpin);
const _: fn(SchemeProperties) = |value| {
    is::<[bool; 3]>([value.is_sql, value.has_cheap_listing, value.checks_on_acquire]);
    is::<Option<usize>>(value.parallelism);
    is::<Option<fn(&LockUrl) -> bool>>(value.announces_addresses);
    is::<Option<fn(&LockUrl, Option<&str>) -> Result<String>>>(value.schema_sql);
    is::<Option<fn(&LockUrl) -> Result<PathBuf>>>(value.local_path);
};

assert_impl_all!(Durability: Copy, Debug, Eq, Send, Sync, Unpin);
const _: [Durability; 3] = [Durability::Memory, Durability::Disk, Durability::Consensus];
const _: fn(Properties) = |value| is::<(Option<Durability>, bool)>((value.durability, value.has_cheap_writes));

fn stored_time<V>(this: Stored<V>, time: ServerTime) -> Option<ServerTime> {
    Stored::time(&Stored::with_time(this, time))
}

fn store_methods(this: &impl Store) -> (bool, Vec<String>) {
    (Store::can_skip_read(this), Store::server_addresses(this))
}
