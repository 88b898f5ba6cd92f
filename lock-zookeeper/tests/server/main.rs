//! The backend on real ensembles: servers that die or hang, other clients beside it, logins and TLS.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod access;
mod followers;
mod neighbours;
mod outages;
mod support;

use std::process::ExitCode;

use lock_lab::{Extra, ZOOKEEPER, run_tests, tests};

fn main() -> ExitCode {
    let tests = tests![
        neighbours::curators_mutex_excludes_and_is_excluded,
        neighbours::other_data_beside_a_lock_is_in_nobodys_way,
        neighbours::a_locks_node_may_be_deleted_whenever_it_is_empty,
        outages::a_short_disconnection_is_no_loss_and_a_long_one_ends_the_lock_in_time,
        outages::a_lock_taken_after_a_long_disconnection_is_kept,
        outages::a_lost_answer_leaves_one_node,
        outages::a_lost_answer_is_not_taken_for_an_older_one_with_a_node_of_the_same_name,
        outages::the_next_in_the_queue_takes_the_lock_without_a_request,
        outages::a_waiter_goes_on_whatever_happened_to_its_watch,
        access::clients_with_the_same_login_share_locks,
        access::with_tls_both_sides_know_each_other,
        access::a_look_at_the_ensemble_finds_what_is_wrong_with_it,
        access::a_ttl_that_is_too_long_for_the_servers_is_shortened_and_the_holder_told,
    ];
    let interop = Extra::INTEROP.tests(tests![neighbours::kazoo_excludes_and_is_excluded_in_one_order,]);
    let topologies = Extra::TOPOLOGIES.tests(tests![
        outages::the_death_of_any_one_server_costs_a_holder_nothing,
        outages::a_standstill_of_any_one_server_costs_a_holder_nothing,
        outages::a_server_that_dies_does_not_hold_up_new_clients,
        followers::a_follower_that_is_behind_tells_what_is_true_now,
        followers::a_holder_whose_follower_is_cut_off_knows_of_the_loss_in_time,
        followers::a_holder_whose_follower_stops_after_an_answer_knows_of_the_loss_in_time,
    ]);
    run_tests(ZOOKEEPER, tests.into_iter().chain(interop).chain(topologies))
}
