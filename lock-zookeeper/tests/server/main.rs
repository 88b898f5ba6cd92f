//! The backend on real ensembles: server crashes and pauses, other lock clients, authentication and TLS.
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
        timeouts::a_server_that_lowers_its_limit_cannot_shorten_a_lease,
        timeouts::a_holder_continues_with_a_shorter_ttl_after_renegotiation,
        timeouts::an_unexpected_renegotiation_ends_the_lease,
        limits::preflight_and_a_lock_need_one_connection_and_the_limit_is_named,
        limits::ttls_with_the_same_timeout_share_a_session,
        limits::closing_deletes_the_empty_znodes_that_the_client_created,
        rejections::a_new_name_needs_no_listing,
        rejections::a_denied_listing_reports_whether_it_left_a_znode,
        neighbours::curators_mutex_excludes_and_is_excluded,
        neighbours::the_read_and_write_claims_of_other_clients_count,
        outages::a_lease_survives_a_short_disconnection_and_expires_in_time_in_a_long_one,
        outages::a_lost_response_leaves_one_znode,
        outages::after_a_lost_response_a_new_znode_is_not_mistaken_for_an_old_one_of_its_name,
        outages::the_next_waiter_acquires_the_lock_without_a_request,
        access::clients_with_the_same_credentials_share_locks,
        access::a_user_who_may_not_create_locks_acquires_those_that_exist,
        access::sasl_digest_md5_authenticates_on_every_connection,
        access::with_tls_an_authenticated_session_survives_reconnects,
        preflight::a_ttl_above_the_servers_limit_is_shortened_and_the_guard_reports_it,
    ];
    let slow = Extra::SLOW.tests(tests![
        timeouts::the_lowest_limit_caps_the_ttl_and_preflight_warns,
        timeouts::a_server_that_was_unreachable_cannot_shorten_a_lease,
        timeouts::a_session_without_leases_accepts_a_lower_limit_immediately,
        timeouts::reads_are_retried_until_the_callers_timeout,
        timeouts::one_unresponsive_server_of_two_fails_no_client,
        probes::no_probe_is_longer_than_a_minute_or_than_the_ttl_needs,
        probes::an_unresponsive_server_is_sent_only_short_timeouts,
        overflow::there_is_one_holder_when_the_sequence_number_repeats,
        rejections::a_throttled_listing_is_retried_or_reports_a_possible_effect,
        neighbours::a_writer_keeps_waiting_when_curator_downgrades,
        neighbours::unrelated_znodes_do_not_affect_a_lock,
        neighbours::a_locks_znode_may_be_deleted_whenever_it_is_empty,
        outages::a_lock_acquired_after_a_long_disconnection_is_kept,
        outages::a_waiter_acquires_the_lock_after_its_watch_was_disrupted,
        access::a_holder_survives_a_rotation_of_its_sasl_password,
        access::with_tls_a_revoked_server_certificate_is_rejected,
        limits::a_server_restarts_after_a_client_with_3_mb_of_paths_has_closed,
        limits::locks_and_watches_with_2_mb_of_paths_survive_a_reconnect,
        limits::a_client_is_refused_past_8_mib_of_paths_until_it_releases,
        limits::empty_znodes_are_bounded_and_foreign_ones_are_kept,
        limits::list_reads_the_root_once_and_does_not_write_for_each_name,
        preflight::preflight_reports_a_low_limit_a_foreign_server_and_a_failed_server,
    ]);
    let interop = Extra::INTEROP.tests(tests![
        neighbours::kazoo_excludes_and_is_excluded_in_one_order,
        neighbours::a_writer_waits_for_kazoos_reader,
        neighbours::curators_read_write_lock_excludes_but_is_not_excluded,
    ]);
    let topologies = Extra::TOPOLOGIES.tests(tests![
        outages::a_holder_survives_the_crash_of_any_one_server,
        outages::a_holder_survives_a_pause_of_any_one_server,
        outages::a_server_that_crashes_does_not_delay_new_clients,
        followers::an_acquire_through_a_lagging_follower_sees_the_latest_release,
        followers::a_lease_expires_in_time_when_its_follower_is_partitioned,
        followers::a_lease_expires_in_time_when_its_follower_pauses_after_a_response,
    ]);
    run_tests(ZOOKEEPER, tests.into_iter().chain(slow).chain(interop).chain(topologies))
}
