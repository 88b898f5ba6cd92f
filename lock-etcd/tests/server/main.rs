//! The backend on real clusters: servers that die or hang, other clients beside it, logins and TLS.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod access;
#[path = "../common/mod.rs"]
mod common;
mod credentials;
mod grpc_relay;
mod listing;
mod logins;
mod neighbours;
mod outages;
mod proxy;
mod restore;
mod support;
mod versions;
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
        outages::a_second_release_that_is_resent_returns_not_held,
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
        credentials::a_password_that_a_proxy_echoes_is_scrubbed,
        credentials::a_holder_survives_a_password_rotation,
        credentials::old_and_new_watches_work_after_the_auth_token_expired,
        credentials::credentials_work_before_auth_enable_and_after_auth_disable,
        listing::pages_contain_each_lock_once_in_name_order,
        listing::a_queue_longer_than_a_page_is_listed_with_its_holder,
        logins::one_slow_login_serves_all_members_and_requests,
        logins::concurrent_requests_share_a_failed_login,
        logins::a_login_without_a_response_is_given_up,
        logins::a_member_that_hangs_during_a_login_does_not_block_the_others,
        logins::a_login_that_an_election_has_lost_is_retried,
        logins::a_token_from_before_a_loss_of_data_is_replaced,
        logins::different_clusters_with_the_same_password_are_refused,
        proxy::watches_notify_holders_and_waiters,
        proxy::preflight_warns_if_a_watch_does_not_deliver,
        proxy::an_invalid_auth_token_is_replaced,
        proxy::errors_keep_their_meaning,
        proxy::an_extension_counts_only_if_the_server_renewed_the_lease,
        restore::tokens_repeat_after_a_restore_unless_they_are_raised,
        versions::locks_work_when_keys_only_reads_omit_the_lease,
        versions::a_diagnostic_that_cannot_run_is_a_note,
        versions::preflight_accepts_an_empty_prefix,
        versions::an_error_of_one_member_moves_on_to_the_next,
        versions::an_error_of_one_member_is_permanent_only_if_all_have_one,
        versions::a_learner_in_the_url_fails_no_call,
        versions::the_lock_service_rechecks_its_key_since_3_5,
    ];
    let topologies = Extra::TOPOLOGIES.tests(tests![
        outages::the_death_of_any_one_server_costs_a_holder_nothing_and_others_an_election,
        outages::a_standstill_of_any_one_server_costs_a_holder_nothing_and_others_an_election,
        listing::fifty_thousand_locks_are_listed_with_the_default_timeout,
    ]);
    run_tests(ETCD, tests.into_iter().chain(topologies))
}
