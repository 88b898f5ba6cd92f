//! lock-conformance and lock-lab.
use std::fmt::{Debug, Display};

use lock_conformance::{Case, Need, Network, Service, StoreService, Suite, relay};
use lock_lab::Extra;
use lock_record::Store;
use static_assertions::{assert_impl_all, assert_type_eq_all};

const _: [Need; 5] = [Need::Deletion, Need::Durability, Need::Revisions, Need::StoreLink, Need::RejectedClient];

fn suite_for_store<S: Into<Service>, E: Display>(
    name: impl Into<String>,
    start: impl Fn() -> Result<S, E> + Send + Sync + 'static,
) -> Suite {
    Suite::for_store(name, start)
}

fn suite_cases(this: &Suite) -> impl Iterator<Item = &'static Case> + use<> {
    Suite::cases(this)
}

assert_impl_all!(StoreService: Debug, Into<Service>, Send, Sync, Unpin);

fn store_service<S: Store, L: Fn(Network) + Send + Sync + 'static>(
    open: impl Fn() -> S + Clone + Send + Sync + 'static,
    link: impl Fn() -> (S, L) + Send + Sync + 'static,
) -> StoreService {
    StoreService::new(open.clone()).with_link(link).with_rejected_client(open)
}

// The programs of earlier releases have the methods of these types, under their names in lock-lab.
assert_type_eq_all!(relay::Counts, lock_lab::Counts);
assert_type_eq_all!(relay::Direction, lock_lab::Direction);
assert_type_eq_all!(relay::Flow, lock_lab::Flow);
assert_type_eq_all!(relay::Port, lock_lab::Port);
assert_type_eq_all!(relay::Relay, lock_lab::Relay);
assert_type_eq_all!(relay::Traffic, lock_lab::Traffic);

fn relay_link(target: std::net::SocketAddr) -> (std::net::SocketAddr, impl Fn(Network) + Send + Sync + 'static) {
    relay::link(target)
}

const _: Extra = Extra::MATRIX;
