//! A released suite version keeps its cases and their outcomes.
#![cfg(test)]

#[path = "../remote/mod.rs"]
mod remote;

use std::collections::BTreeSet;
use std::convert::identity;

use lock_conformance::{Case, Network, Outcome, Suite, cases};

use crate::remote::{Remote, remote_with_relay};

/// The cases that each version adds, with their needs, which decide what users pin. A released list never changes.
const VERSIONS: [&str; Suite::VERSION as usize] = [
    include_str!("1.txt"),
    // Version 2 adds checks, but no cases.
    "",
    include_str!("3.txt"),
    include_str!("4.txt"),
    include_str!("5.txt"),
    include_str!("6.txt"),
    include_str!("7.txt"),
    include_str!("8.txt"),
    include_str!("9.txt"),
];

const DELAYED_REQUEST: &str = "5_no_resurrection::an_ask_over_an_old_connection_does_not_land_after_the_release";
const DEAD_CONNECTION: &str = "client_outage::a_connection_that_fell_silent_is_replaced";

type Relay = fn(Network) -> Option<Network>;

fn line(case: &Case) -> String {
    let needs: String = case.needs().iter().map(|need| format!(" {need:?}")).collect();
    if needs.is_empty() { case.name() } else { format!("{} needs{needs}", case.name()) }
}

fn outcome(name: &str, version: u32, backend: fn(Remote) -> Remote, relay: Relay) -> Outcome {
    let suite = Suite::starting("memory", move || Ok::<_, String>(remote_with_relay(backend, relay)));
    suite.with_paused_time().with_version(version).outcome(cases().find(|case| case.name() == name).unwrap())
}

#[test]
fn each_version_has_exactly_its_pinned_cases() {
    let mut pinned = BTreeSet::new();
    for (version, added) in (1..).zip(VERSIONS) {
        pinned.extend(added.lines().map(str::to_owned));
        let actual: BTreeSet<_> = cases().filter(|case| case.since() <= version).map(line).collect();
        let changed: Vec<_> = pinned.symmetric_difference(&actual).collect();
        assert!(changed.is_empty(), "suite version {version} has changed: {changed:#?}");
    }
    assert!(cases().all(|case| case.since() <= Suite::VERSION), "raise Suite::VERSION");
}

#[test]
fn a_relay_that_ignores_forgotten_is_reported_from_version_2_on() {
    let relays: [Relay; 3] = [
        |network| (network != Network::Forgotten).then_some(network),
        |network| Some(if network == Network::Forgotten { Network::Healthy } else { network }),
        |_| None,
    ];
    for relay in relays {
        for case in [DELAYED_REQUEST, DEAD_CONNECTION] {
            assert!(matches!(outcome(case, 1, identity, relay), Outcome::Passed), "{case}");
            let Outcome::Failed(failure) = outcome(case, 2, identity, relay) else { panic!("{case} did not fail") };
            assert!(failure.message.contains("ignores Network::Forgotten"), "{failure}");
        }
    }
}

#[test]
fn a_connection_per_request_is_not_mistaken_for_a_faulty_relay() {
    let outcome = outcome(DELAYED_REQUEST, 2, Remote::connecting_per_request, Some);
    assert!(matches!(outcome, Outcome::Passed), "{outcome:?}");
}
