//! Checks lock-core's `Lifecycle` in every interleaving of two claims, a service, a network and a clock.
//!
//! The lifecycle is private, so this program compiles its source files again. That also shows that those files depend
//! on no other private code of lock-core. For each property, `scripts/test-mutants` injects a flaw that violates it.
#![cfg(test)]

#[path = "../../../../lock-core/src/base/backoff.rs"]
#[expect(dead_code, unreachable_pub, reason = "the backends use more of it")]
mod backoff;
#[path = "../../../../lock-core/src/lifecycle/mod.rs"]
#[expect(unused_imports, reason = "the semaphore uses more of it")]
#[expect(dead_code, reason = "the model needs no errors or logs")]
#[expect(unreachable_pub, reason = "lock-core exports the rules for outages")]
mod lifecycle;
#[path = "../../../../lock-core/src/lease/lifecycle_input.rs"]
#[expect(dead_code, reason = "the model keeps its options")]
mod lifecycle_input;
#[path = "../../../../lock-core/src/lease/validity.rs"]
mod validity;

mod keeper;
mod model;
mod scenario;
mod service;

mod clock {
    pub(crate) const NEVER: crate::BootTime = crate::BootTime::from_boot(std::time::Duration::MAX);
}

mod base {
    pub(crate) use crate::backoff::{Backoff, HINT_BACKOFF, jitter};
}

mod lease {
    pub(crate) use crate::lifecycle_input::{CommandKind, HoldOptions, LeaseStatus};
    pub(crate) use crate::validity::Validity;
}

use std::collections::BTreeSet;

use lock_core::*;
use stateright::{Checker, HasDiscoveries, Model};

use self::scenario::Scenario;

fn check(disturbances: u8) {
    let mut reached = BTreeSet::new();
    for scenario in Scenario::all(disturbances) {
        let name = scenario.name;
        let checker = scenario.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
        for (property, path) in checker.discoveries() {
            // A discovery is either an example of reaching one of `STATES`, or a violation of another property.
            assert!(keeper::STATES.contains(&property), "violated: {property}\n{name}: {:?}", path.into_actions());
            reached.insert(property);
        }
        println!("{name}: {} states", checker.unique_state_count());
    }
    assert_eq!(reached, BTreeSet::from(keeper::STATES));
}

#[test]
fn the_properties_hold() {
    check(1);
}

#[test]
#[ignore = "run scripts/test --full model"]
fn the_properties_hold_with_two_disturbances() {
    check(2);
}
