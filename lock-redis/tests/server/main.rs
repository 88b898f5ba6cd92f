//! What the conformance suite cannot check on real servers: the protocol, topologies, outages, authentication and TLS.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod access;
mod announced_addresses;
mod batches;
mod clocks;
mod cluster;
mod cluster_changes;
mod cluster_identity;
mod cluster_stress;
mod confirmations;
mod data_loss;
mod demotion;
mod errors;
mod latency;
mod lock_delay;
mod notifications;
mod outages;
mod protocol;
mod proxy;
mod queue;
mod resp2;
mod sentinel;
mod sentinel_conflicts;
mod sentinel_failover;
mod shared;
mod suite_sensitivity;
mod support;

use std::process::ExitCode;

use lock_lab::{Extra, REDIS, TWEMPROXY, run_tests_with, tests};

fn main() -> ExitCode {
    if let Ok(arguments) = std::env::var(cluster_stress::CONTENDER) {
        return cluster_stress::contend(&arguments);
    }
    let tests = tests![
        protocol::each_call_is_one_round_trip_and_one_more_after_a_script_flush,
        protocol::plain_clients_exclude_and_are_excluded,
        protocol::rslock_excludes_and_is_excluded,
        protocol::a_key_of_another_type_is_named_in_the_error_and_left_unchanged,
        protocol::tokens_increase_after_data_loss_and_exceed_those_that_a_client_has_seen,
        protocol::an_acquire_after_the_maximum_token_is_an_error,
        protocol::locks_are_listed_in_order_and_nothing_else_is,
        protocol::prefixes_and_databases_isolate_locks,
        notifications::a_briefly_held_lock_needs_no_subscription,
        notifications::a_lock_deleted_without_a_notification_is_acquired_long_before_its_ttl,
        notifications::without_permission_to_subscribe_a_waiter_polls,
        notifications::a_client_resubscribes_after_its_connection_is_killed,
        notifications::a_client_unsubscribes_when_its_last_waiter_leaves,
        notifications::a_watch_that_starts_in_an_outage_reports_a_later_loss,
        notifications::many_holders_are_notified_after_a_reconnect_and_unsubscribe_afterwards,
        batches::concurrent_requests_share_calls_of_bounded_size,
        batches::a_claim_that_fails_does_not_affect_the_others_in_its_batch,
        batches::a_batch_outlives_its_first_caller_and_a_lost_response_fails_each_claim,
        batches::a_batch_stays_within_one_slot_and_is_split_during_a_migration,
        queue::waiters_are_served_in_order_and_the_releasing_client_comes_last,
        queue::a_handover_runs_as_many_commands_with_256_waiters_as_with_8,
        queue::only_the_second_waiter_checks_a_turn_that_was_not_missed,
        queue::waiters_that_have_exited_are_skipped_immediately,
        queue::unresponsive_waiters_cost_one_turn_in_total_and_keep_their_order,
        queue::a_waiter_that_arrives_during_a_missed_turn_does_not_wait_for_a_poll,
        queue::ten_exited_waiters_do_not_hide_the_release_of_another_library,
        queue::a_waiter_keeps_its_position_while_the_server_rejects_writes,
        queue::a_waiter_that_gives_up_passes_on_its_turn_and_leaves_no_key,
        queue::an_entry_expires_with_its_claim_and_a_turn_with_a_clock_that_is_set_back,
        queue::clients_that_ignore_the_queue_notify_it_and_are_notified,
        queue::a_batch_notifies_the_next_waiter_and_does_not_overtake_it,
        queue::a_queued_claim_gets_a_token_above_every_one_that_it_has_seen,
        queue::without_permission_for_the_queue_locks_work_and_the_preflight_has_a_note,
        queue::a_damaged_queue_does_not_block_the_lock,
        shared::the_last_release_leaves_no_key_and_expired_readers_are_removed,
        shared::with_many_readers_only_a_release_reads_them_all,
        shared::readers_exclude_plain_clients_and_do_not_join_a_foreign_value,
        shared::readers_extend_and_release_while_the_server_is_out_of_memory,
        shared::only_readers_need_permission_for_hashes,
        shared::a_writer_outside_the_queue_blocks_readers_until_it_is_granted,
        shared::an_intent_ends_with_its_own_claim_only,
        shared::a_reader_ahead_of_a_writer_in_the_queue_goes_first,
        shared::a_writer_that_misses_its_turn_is_not_overtaken_by_readers,
        shared::readers_stay_usable_while_their_slot_migrates,
        shared::the_last_holder_frees_its_lock_at_each_stage_of_a_migration,
        shared::a_confirmed_reader_is_on_the_replicas,
        outages::a_connection_attempt_continues_after_its_caller_is_cancelled,
        outages::a_server_that_cannot_serve_requests_is_reported_as_unavailable,
        outages::a_server_is_unavailable_while_it_loads_its_data_and_keeps_its_locks,
        outages::a_holder_is_notified_immediately_when_a_restart_loses_its_lock,
        outages::a_client_reconnects_to_the_new_primary_after_a_demotion,
        access::every_form_of_url_reaches_the_same_locks,
        access::each_tls_scheme_reaches_the_same_locks_and_verifies_the_server,
        access::with_tls_and_with_login_secure_the_connection,
        access::an_authentication_error_gives_advice_and_contains_no_secret,
        access::the_preflight_detects_a_missing_permission,
        access::a_missing_permission_for_notifications_is_only_a_warning,
        access::an_evicting_server_and_a_replica_fail_the_preflight,
        suite_sensitivity::version_2_fails_a_backend_without_tombstones,
        errors::handshake_errors_are_classified,
        errors::maxclients_does_not_end_a_wait,
        errors::the_acl_error_of_a_script_is_complete,
        errors::a_lock_is_released_after_a_proxy_reports_a_timeout,
        errors::the_preflight_names_every_denied_or_missing_command,
        errors::a_transient_error_is_not_reported_as_a_missing_permission,
        latency::a_slow_server_keeps_its_connection,
        latency::a_list_times_out_only_without_progress,
        sentinel_failover::a_replicated_lock_survives_a_killed_primary,
        sentinel_failover::a_replicated_lock_survives_a_planned_failover,
        sentinel_failover::clients_leave_an_old_primary_that_still_accepts_writes,
        sentinel_failover::a_request_to_an_unresponsive_primary_ends_with_the_failover,
        sentinel_failover::a_sentinel_that_missed_a_failover_is_ignored,
        confirmations::a_grant_or_extension_counts_only_after_its_confirmation,
        confirmations::a_client_releases_a_grant_that_was_not_confirmed,
        confirmations::a_blocked_wait_does_not_delay_releases_or_inspection,
        confirmations::concurrent_grants_share_a_wait,
        confirmations::a_watermark_is_raised_only_with_a_confirmation,
        confirmations::a_denied_wait_is_refused_and_leaves_no_lock,
        confirmations::both_connections_follow_a_failover_behind_one_address,
        sentinel::any_one_sentinel_is_enough_and_the_keys_are_unchanged,
        sentinel::a_client_recovers_when_its_sentinel_starts_and_disconnects_on_close,
        sentinel::the_sentinels_have_their_own_credentials,
        sentinel::tls_covers_the_sentinels_and_the_primary,
        sentinel::the_setters_cover_the_sentinels_and_the_primary,
        sentinel::a_client_follows_a_sentinel_that_starts_over_at_epoch_0,
        sentinel::a_wrong_service_or_server_is_explained,
        sentinel::a_sentinel_in_a_plain_url_gets_the_correct_url,
        sentinel::the_preflight_reports_the_topology_the_failover_time_and_the_coverage,
        cluster::any_name_works_with_one_request_to_its_primary,
        cluster::plain_clients_exclude_and_are_excluded,
        cluster::announced_host_names_and_unknown_endpoints_are_followed,
        cluster::tls_and_credentials_apply_to_every_node,
        cluster::list_and_the_preflight_cover_every_primary_or_fail,
        cluster::a_primary_that_may_have_been_replaced_is_not_listed,
        cluster::a_slot_without_a_primary_fails_only_its_own_locks_and_the_list,
        cluster::one_working_seed_is_enough_and_wrong_seeds_are_explained,
        cluster::a_node_in_a_plain_url_gets_the_correct_url,
        cluster_changes::a_lock_stays_usable_while_its_slot_migrates,
        cluster_changes::a_watch_follows_its_lock_to_another_primary,
        cluster_changes::a_watch_on_an_importing_primary_ends_with_its_failover,
        cluster_changes::releases_on_an_unresponsive_primary_do_not_block_the_others,
        cluster_changes::a_request_that_may_have_run_is_not_resent,
        cluster_changes::a_replicated_lock_survives_a_planned_failover,
        cluster_changes::clients_leave_a_primary_that_is_unresponsive_or_dead,
        cluster_changes::each_shard_needs_its_own_replicas,
        demotion::a_server_that_is_demoted_under_an_open_connection_is_unavailable,
        demotion::a_demoted_server_that_stays_writable_reports_no_loss,
        demotion::a_writable_replica_only_shows_the_locks_that_it_has,
        demotion::the_check_for_a_replica_changes_nothing_and_logs_no_error,
        demotion::a_holder_outlasts_an_empty_replica_at_its_address,
        demotion::a_list_does_not_continue_on_another_server,
        sentinel_conflicts::the_sentinels_that_agree_win_although_they_respond_later,
        sentinel_conflicts::a_tie_is_unavailable_until_another_sentinel_responds,
        sentinel_conflicts::a_client_does_not_move_to_a_stray_when_the_other_sentinels_fail,
        sentinel_conflicts::the_epoch_of_another_deployment_is_no_failover,
        sentinel_conflicts::two_addresses_of_one_primary_are_no_conflict,
        sentinel_conflicts::another_server_at_the_named_address_is_refused_but_a_restart_is_not,
        cluster_identity::an_idle_client_finds_its_lock_after_an_address_was_reused,
        cluster_identity::a_new_client_follows_the_seeds_that_agree,
        cluster_identity::a_client_changes_its_cluster_only_with_a_majority_of_the_seeds,
        cluster_identity::the_only_replica_can_take_over_whether_or_not_the_client_has_seen_it,
        cluster_identity::a_node_that_has_moved_to_another_cluster_is_not_trusted,
        clocks::holders_keep_their_ttl_when_keys_move_to_a_clock_that_is_ahead,
        clocks::an_atomic_migration_to_a_clock_that_is_ahead_shortens_every_grant,
        clocks::the_preflight_compares_the_primaries_and_their_replicas,
        clocks::the_preflight_compares_a_primary_that_has_no_slots_yet,
        clocks::the_preflight_compares_the_replicas_that_sentinel_may_promote,
        announced_addresses::an_address_from_the_sentinels_is_explained,
        announced_addresses::an_address_from_the_cluster_is_explained,
        data_loss::an_empty_restart,
        data_loss::a_restart_from_an_old_snapshot,
        data_loss::a_restart_from_an_old_append_only_file,
        data_loss::a_flush,
        data_loss::a_promotion,
        data_loss::a_fail_back,
        data_loss::a_failover_by_sentinel,
        data_loss::a_failover_in_a_cluster,
        data_loss::a_takeover_by_a_restarted_replica,
        lock_delay::every_primitive_is_unavailable_and_no_job_is_skipped,
        lock_delay::holders_whose_keys_survive_keep_extending,
        lock_delay::no_lease_is_longer_than_the_delay,
        lock_delay::a_damaged_or_future_marker_starts_one_delay,
        lock_delay::it_adds_no_round_trip_and_nothing_without_the_option,
        lock_delay::without_info_nothing_is_granted,
        lock_delay::the_preflight_shows_a_delay_and_does_not_start_it,
        lock_delay::the_preflight_warns_of_an_old_primary_unless_all_replicas_confirm,
        lock_delay::a_cluster_has_one_marker_and_a_migration_starts_a_delay,
        resp2::a_server_without_hello_names_the_option_and_works_with_it,
        resp2::a_second_connection_is_opened_only_for_subscriptions,
        resp2::both_connections_authenticate_and_no_error_shows_the_password,
        resp2::sentinels_and_replicas_use_resp2_too,
    ];
    let slow =
        Extra::TOPOLOGIES.tests(tests![cluster_stress::no_lock_or_update_is_lost_during_resharding_and_failover]);
    let proxied = tests![
        proxy::twemproxy_forwards_everything_that_the_client_sends,
        proxy::twemproxy_checks_its_password,
        proxy::twemproxy_without_the_option_names_it,
        proxy::each_way_in_which_envoy_rejects_hello_names_the_option,
    ];
    let direct = tests.into_iter().chain(slow).map(|test| (Some(REDIS), test));
    run_tests_with(direct.chain(proxied.map(|test| (Some(TWEMPROXY), test))))
}
