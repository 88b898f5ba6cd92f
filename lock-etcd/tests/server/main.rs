//! The backend on real clusters: members that crash or hang, other clients, authentication and TLS.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod access;
mod authentication;
mod clocks;
#[path = "../common/mod.rs"]
mod common;
mod credentials;
mod extensions;
mod grpc_relay;
mod listing;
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
        neighbours::a_lock_is_mutually_exclusive_with_etcdctl_lock,
        neighbours::waiters_share_one_queue_with_etcdctl,
        neighbours::unrelated_keys_with_the_same_prefix_do_not_block_a_lock,
        outages::after_a_loss_of_data_clients_refuse_tokens_that_they_have_seen,
        outages::a_rejection_after_the_put_reports_a_possible_effect,
        outages::a_resent_request_takes_effect_once,
        outages::a_second_release_that_is_resent_returns_not_held,
        outages::the_hedge_delay_adapts_to_a_slow_server,
        outages::an_acquire_that_arrives_after_its_release_has_no_effect,
        outages::an_acquire_that_arrives_after_it_reported_contention_has_no_effect,
        outages::a_lease_whose_renewal_is_confirmed_too_late_is_replaced,
        outages::a_lease_is_reused_by_the_next_claim_and_revoked_on_close,
        waiting::a_holder_is_notified_immediately_when_its_key_is_deleted,
        waiting::a_waiter_acquires_after_a_compaction_a_reset_or_a_restart,
        waiting::a_grant_reports_the_ttl_that_the_server_granted,
        waiting::a_waiter_reads_to_watch_and_acquires_without_a_request,
        waiting::a_waiter_waits_for_the_holder_whichever_claims_between_give_up,
        waiting::a_watching_waiter_is_not_first_if_its_key_is_deleted_with_the_holders,
        waiting::a_waiter_that_was_force_released_during_a_pause_does_not_acquire,
        waiting::a_waiter_that_was_first_before_its_lease_expired_does_not_acquire,
        waiting::a_waiter_whose_key_was_deleted_does_not_acquire_beside_a_later_claim,
        extensions::concurrent_extensions_share_streams_and_each_gets_its_own_result,
        extensions::the_extensions_of_a_rejected_batch_are_sent_alone,
        extensions::an_extension_of_a_detached_lock_defeats_a_move_that_is_in_flight,
        extensions::a_detached_lock_whose_key_is_being_moved_is_not_reported_as_lost,
        access::an_authentication_error_gives_the_reason_but_not_the_password,
        access::a_user_needs_permissions_only_on_the_prefix,
        access::holders_and_waiters_continue_when_they_have_to_authenticate_again,
        access::with_mutual_tls_both_sides_verify_certificates,
        access::preflight_reports_mixed_clusters_unavailable_members_and_alarms,
        credentials::a_password_that_a_proxy_echoes_is_scrubbed,
        credentials::a_holder_survives_a_password_rotation,
        credentials::old_and_new_watches_work_after_the_auth_token_expired,
        credentials::credentials_work_before_auth_enable_and_after_auth_disable,
        listing::pages_contain_each_lock_once_in_name_order,
        listing::a_queue_longer_than_a_page_is_listed_with_its_holder,
        authentication::one_slow_authentication_serves_all_members_and_requests,
        authentication::concurrent_requests_share_a_failed_authentication,
        authentication::an_authentication_without_a_response_times_out,
        authentication::a_member_that_hangs_during_authentication_does_not_block_the_others,
        authentication::an_authentication_that_is_lost_in_an_election_is_retried,
        authentication::a_token_from_before_a_loss_of_data_is_replaced,
        authentication::different_clusters_with_the_same_password_are_refused,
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
        waiting::a_waiter_on_a_lagging_member_is_not_refused_after_the_release,
        outages::a_crashed_member_costs_no_lock_and_delays_acquires_by_one_election,
        outages::a_paused_member_costs_no_lock_and_delays_acquires_by_one_election,
        listing::fifty_thousand_locks_are_listed_with_the_default_timeout,
        neighbours::a_client_keeps_at_most_1024_unused_leases,
    ]);
    let clocks = tests![clocks::preflight_reports_whether_a_backward_step_leaves_a_lock_stuck];
    // The clock of a Go program can be set only on x86-64.
    let clocks = clocks.into_iter().filter(|_| cfg!(target_arch = "x86_64"));
    run_tests(ETCD, tests.into_iter().chain(clocks).chain(topologies))
}
