//! Every order of events with two clients, one of which may be of 064b90e: mutual exclusion holds, tokens increase
//! strictly, and a holder can restore its grant until it ends. Removing any one rule breaks a property.
//!
//! Servers restart without their data repeatedly, but never a majority of them within one lease. Requests may be lost
//! or delayed. Time advances in ticks, and the longest lease lasts two ticks.

mod protocol;
mod shared;
mod state;

use stateright::{Checker, HasDiscoveries, Model};

use crate::redlock::protocol::{Flaw, Focus, Redlock};

/// Explores all states. Returns the first violated property, and the steps that lead there.
fn violation(model: Redlock) -> Option<String> {
    let checker = model.checker().threads(2).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{model:?}: {} states", checker.unique_state_count());
    let mut found = checker.discoveries().into_iter();
    found.next().map(|(property, path)| format!("{property}: {:#?}", path.into_actions()))
}

fn assert_sound(servers: usize) {
    for focus in [Focus::Holders, Focus::Tokens, Focus::Restores] {
        let model = Redlock { servers, are_new: false, legacy: None, focus, flaw: None };
        assert_eq!(violation(Redlock { are_new: true, ..model }), None);
        for legacy in [None, Some(0), Some(1)] {
            assert_eq!(violation(Redlock { legacy, ..model }), None);
        }
    }
}

#[test]
fn of_three_servers_one_may_restart_at_any_time() {
    assert_sound(3);
}

#[test]
#[ignore = "it takes minutes; `scripts/test --full` runs it"]
fn of_five_servers_two_may_restart_at_any_time() {
    assert_sound(5);
}

fn assert_breaks(flaw: Flaw, focus: Focus, property: &str) {
    let legacy = (flaw == Flaw::LegacyFenceIgnored).then_some(1);
    let model = Redlock { servers: 3, are_new: false, legacy, focus, flaw: Some(flaw) };
    let found = violation(model).expect("the flaw violates no property");
    assert!(found.starts_with(property), "{found}");
}

#[test]
fn exclusion_fails_if_the_votes_of_restarted_servers_extend_a_grant() {
    assert_breaks(Flaw::RestartedVotesExtend, Focus::Holders, "mutual exclusion");
}

#[test]
fn exclusion_fails_if_a_rounded_up_uptime_is_trusted() {
    assert_breaks(Flaw::UptimeRoundedUp, Focus::Holders, "mutual exclusion");
}

#[test]
fn exclusion_fails_if_one_client_exceeds_the_maximum_ttl() {
    assert_breaks(Flaw::LongerLease, Focus::Holders, "mutual exclusion");
}

#[test]
fn tokens_regress_if_a_server_grants_one_below_its_fence() {
    assert_breaks(Flaw::NoFence, Focus::Tokens, "tokens increase strictly");
}

#[test]
fn tokens_regress_if_a_server_grants_one_that_is_far_from_its_time() {
    assert_breaks(Flaw::NoWindow, Focus::Tokens, "tokens increase strictly");
}

#[test]
fn a_server_is_not_repaired_when_a_proposal_blocks_restores() {
    assert_breaks(Flaw::FenceBlocksRestore, Focus::Restores, "every server accepts the holder's restore");
}

#[test]
fn an_ended_grant_returns_when_the_fence_of_064b90e_is_ignored() {
    assert_breaks(Flaw::LegacyFenceIgnored, Focus::Restores, "an ended grant is not restored");
}
