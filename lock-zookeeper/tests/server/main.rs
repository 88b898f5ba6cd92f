//! The backend on real ensembles: servers that die or hang, other clients beside it, logins and TLS.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod access;
mod followers;
mod limits;
mod neighbours;
mod outages;
mod overflow;
mod preflight;
mod probes;
mod rejections;
mod support;
mod timeouts;

use std::process::ExitCode;

use lock_lab::{Extra, ZOOKEEPER, run_tests, tests};

fn main() -> ExitCode {
    let tests = tests![
        timeouts::the_lowest_limit_caps_the_ttl_and_preflight_warns,
        timeouts::a_server_that_was_unreachable_cannot_shorten_a_lease,
        timeouts::a_server_that_lowers_its_limit_cannot_shorten_a_lease,
        timeouts::a_holder_continues_with_a_shorter_ttl_after_renegotiation,
        timeouts::a_session_without_leases_accepts_a_lower_limit_immediately,
        timeouts::an_unexpected_renegotiation_ends_the_lease,
        timeouts::reads_are_retried_until_the_callers_timeout,
        timeouts::one_unresponsive_server_of_two_fails_no_client,
        limits::preflight_and_a_lock_need_one_connection_and_the_limit_is_named,
        limits::ttls_with_the_same_timeout_share_a_session,
        limits::empty_znodes_are_bounded_and_foreign_ones_are_kept,
        limits::closing_deletes_the_empty_znodes_that_the_client_created,
        limits::list_pages_and_does_not_write_for_each_name,
        overflow::there_is_one_holder_when_the_sequence_number_repeats,
        probes::no_probe_is_longer_than_a_minute_or_than_the_ttl_needs,
        probes::an_unresponsive_server_is_sent_only_short_timeouts,
        rejections::a_throttled_listing_is_retried_or_reports_a_possible_effect,
        rejections::a_denied_listing_reports_whether_it_left_a_znode,
        neighbours::curators_mutex_excludes_and_is_excluded,
        neighbours::the_read_and_write_claims_of_other_clients_count,
        neighbours::a_writer_keeps_waiting_when_curator_downgrades,
        neighbours::other_data_beside_a_lock_is_in_nobodys_way,
        neighbours::a_locks_node_may_be_deleted_whenever_it_is_empty,
        outages::a_short_disconnection_is_no_loss_and_a_long_one_ends_the_lock_in_time,
        outages::a_lock_taken_after_a_long_disconnection_is_kept,
        outages::a_lost_answer_leaves_one_node,
        outages::a_lost_answer_is_not_taken_for_an_older_one_with_a_node_of_the_same_name,
        outages::the_next_in_the_queue_takes_the_lock_without_a_request,
        outages::a_waiter_goes_on_whatever_happened_to_its_watch,
        access::clients_with_the_same_login_share_locks,
        access::sasl_digest_md5_authenticates_on_every_connection,
        access::a_holder_survives_a_rotation_of_its_sasl_password,
        access::with_tls_a_revoked_server_certificate_is_rejected,
        access::with_tls_an_authenticated_session_survives_reconnects,
        access::with_tls_both_sides_know_each_other,
        preflight::a_look_at_the_ensemble_finds_what_is_wrong_with_it,
        preflight::a_ttl_that_is_too_long_for_the_servers_is_shortened_and_the_holder_told,
    ];
    let slow = Extra::SLOW.tests(tests![
        limits::a_server_restarts_after_a_client_with_3_mb_of_paths_has_gone,
        limits::locks_and_watches_with_2_mb_of_paths_survive_a_reconnect,
        limits::a_client_is_refused_past_8_mib_of_paths_until_it_releases,
    ]);
    let interop = Extra::INTEROP.tests(tests![
        neighbours::kazoo_excludes_and_is_excluded_in_one_order,
        neighbours::a_writer_waits_for_kazoos_reader,
        neighbours::curators_read_write_lock_excludes_but_is_not_excluded,
    ]);
    let topologies = Extra::TOPOLOGIES.tests(tests![
        outages::the_death_of_any_one_server_costs_a_holder_nothing,
        outages::a_standstill_of_any_one_server_costs_a_holder_nothing,
        outages::a_server_that_dies_does_not_hold_up_new_clients,
        followers::a_follower_that_is_behind_tells_what_is_true_now,
        followers::a_holder_whose_follower_is_cut_off_knows_of_the_loss_in_time,
        followers::a_holder_whose_follower_stops_after_an_answer_knows_of_the_loss_in_time,
    ]);
    run_tests(ZOOKEEPER, tests.into_iter().chain(slow).chain(interop).chain(topologies))
}
