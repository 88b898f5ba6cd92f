//! Every order of events with two clients, one of which may be of 064b90e: mutual exclusion holds, tokens increase
//! strictly, and a holder can restore its grant until it ends. Removing any one rule breaks a property.
//!
//! Servers restart without their data again and again, but never a majority of them within one lease. What is sent
//! may get lost or arrive late. Time goes in steps, and the longest lease has two of them.

mod protocol;
mod shared;
mod state;

use stateright::{Checker, HasDiscoveries, Model};

use crate::redlock::protocol::{Flaw, Redlock, Watched};

/// Checks everything that can happen. `None` if nothing goes wrong.
fn violation(model: Redlock) -> Option<String> {
    let checker = model.checker().threads(2).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{model:?}: {} states", checker.unique_state_count());
    let mut found = checker.discoveries().into_iter();
    found.next().map(|(broken, path)| format!("{broken}: {:#?}", path.into_actions()))
}

fn assert_sound(servers: usize) {
    for watched in [Watched::Holders, Watched::Tokens, Watched::Restores] {
        for (are_new, legacy) in [(true, None), (false, None), (false, Some(0)), (false, Some(1))] {
            assert_eq!(violation(Redlock { servers, are_new, legacy, watched, flaw: None }), None);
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

fn assert_breaks(flaw: Flaw, watched: Watched, broken: &str) {
    let legacy = (flaw == Flaw::LegacyFenceIgnored).then_some(1);
    let model = Redlock { servers: 3, are_new: false, legacy, watched, flaw: Some(flaw) };
    let found = violation(model).expect("nothing is wrong without this rule");
    assert!(found.starts_with(broken), "{found}");
}

#[test]
fn two_hold_the_lock_when_the_votes_of_new_servers_extend_it() {
    assert_breaks(Flaw::YoungVotesExtend, Watched::Holders, "at most one holds the lock");
}

#[test]
fn two_hold_the_lock_when_a_server_is_taken_for_as_old_as_it_says() {
    assert_breaks(Flaw::UptimeAtItsWord, Watched::Holders, "at most one holds the lock");
}

#[test]
fn two_hold_the_lock_when_one_has_a_longer_lease_than_others_expect() {
    assert_breaks(Flaw::LongerLease, Watched::Holders, "at most one holds the lock");
}

#[test]
fn tokens_fall_when_a_server_grants_one_below_its_fence() {
    assert_breaks(Flaw::NoFence, Watched::Tokens, "tokens rise");
}

#[test]
fn tokens_fall_when_a_server_grants_one_that_is_far_from_its_time() {
    assert_breaks(Flaw::NoWindow, Watched::Tokens, "tokens rise");
}

#[test]
fn a_server_is_not_repaired_when_a_proposal_blocks_restores() {
    assert_breaks(Flaw::FenceBlocksRestore, Watched::Restores, "every server accepts the holder's restore");
}

#[test]
fn an_ended_grant_returns_when_the_fence_of_064b90e_is_ignored() {
    assert_breaks(Flaw::LegacyFenceIgnored, Watched::Restores, "an ended grant is not restored");
}
