//! The backend on real clusters: servers that die or hang, other clients beside it, logins and TLS.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod access;
mod neighbours;
mod outages;
mod support;
mod waiting;

use std::process::ExitCode;

use lock_lab::{ETCD, Extra, run_tests, tests};

fn main() -> ExitCode {
    let tests = tests![
        neighbours::etcdctl_lock_excludes_and_is_excluded,
        neighbours::waiters_are_served_in_one_order_with_those_of_etcdctl,
        neighbours::other_data_under_the_same_beginning_is_in_nobodys_way,
        outages::after_a_loss_of_data_clients_refuse_tokens_that_they_have_seen,
        outages::a_rejection_after_the_put_reports_a_possible_effect,
        outages::what_is_asked_twice_is_done_once,
        outages::a_server_that_is_known_to_be_slow_is_given_time,
        outages::the_slower_the_servers_are_the_fewer_claims_ask_them_at_once,
        outages::a_request_that_arrives_after_its_release_does_nothing,
        outages::a_request_that_arrives_after_its_refusal_does_nothing,
        outages::a_lock_that_was_confirmed_at_the_last_moment_gets_a_new_lease,
        outages::the_lease_of_a_lock_goes_to_the_next_one_and_ends_with_the_client,
        waiting::a_holder_learns_at_once_that_its_lock_is_gone,
        waiting::a_waiter_goes_on_whatever_happened_to_its_watch,
        waiting::the_ttl_is_the_servers,
        access::a_refused_client_is_told_why_and_no_secret,
        access::a_user_needs_no_rights_but_those_of_the_prefix,
        access::a_client_that_has_to_log_in_again_goes_on_holding_and_waiting,
        access::with_tls_both_sides_know_each_other,
        access::a_look_at_the_cluster_finds_what_is_wrong_with_it,
    ];
    let topologies = Extra::TOPOLOGIES.tests(tests![
        outages::the_death_of_any_one_server_costs_a_holder_nothing_and_others_an_election,
        outages::a_standstill_of_any_one_server_costs_a_holder_nothing_and_others_an_election,
    ]);
    run_tests(ETCD, tests.into_iter().chain(topologies))
}
