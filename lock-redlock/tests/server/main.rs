//! Locks on several real servers: the scripts, server failures, wrong clocks and the preflight checks.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod access;
mod clocks;
mod crowd;
mod identity;
mod minority;
mod outages;
mod queue;
mod restores;
mod scripts;
mod shared;
mod support;
mod watermarks;

use std::process::ExitCode;

use lock_lab::{Extra, REDIS, run_tests, tests};

fn main() -> ExitCode {
    let tests = tests![
        scripts::the_scripts_match_the_rules,
        scripts::a_delayed_withdrawal_does_not_delete_the_claims_next_grant,
        scripts::a_delayed_request_does_not_recreate_a_released_grant,
        scripts::a_ttl_above_the_maximum_is_rejected,
        shared::the_scripts_match_the_rules_for_readers,
        shared::a_force_released_reader_is_not_restored,
        shared::a_distant_reader_is_granted_while_others_come_and_go,
        shared::a_writer_that_cannot_reach_one_server_is_not_starved,
        shared::an_intent_does_not_arrive_after_its_release,
        shared::a_server_that_is_out_of_memory_extends_and_releases_readers,
        shared::only_readers_need_the_hash_commands,
        outages::a_restarted_server_has_no_vote_until_its_lost_grants_have_expired,
        outages::a_flushed_server_admits_a_second_holder_with_a_higher_token,
        outages::an_acquire_that_arrives_after_its_release_leaves_no_lock_key,
        outages::a_failed_acquire_is_withdrawn_from_a_server_whose_responses_are_lost,
        outages::a_stopped_server_does_not_delay_requests,
        outages::scripts_are_resent_after_one_server_flushes_its_cache,
        queue::waiters_are_served_in_order_and_the_releasing_client_comes_last,
        queue::a_waiter_acquires_if_the_queues_server_is_stale_or_unresponsive,
        queue::only_the_waiters_in_front_propose_while_the_lock_is_held,
        queue::a_waiter_whose_turn_was_announced_sends_only_its_proposal,
        queue::a_waiter_whose_proposal_overtakes_the_release_keeps_its_place,
        access::new_servers_grant_immediately_and_an_error_names_the_missing_one,
        access::with_tls_and_with_login_apply_to_every_server,
        access::one_server_under_two_addresses_is_refused,
        access::a_replica_or_a_dead_server_is_a_warning_and_both_are_refused,
        access::rslock_excludes_and_is_excluded,
        access::a_client_with_a_wrong_clock_acquires_and_does_not_block_others,
        restores::a_grant_that_expired_on_one_server_is_restored,
        restores::the_release_of_a_waiter_in_doubt_does_not_block_a_restore,
        restores::whatever_064b90e_may_have_ended_is_not_restored,
        restores::release_064b90e_reads_a_fence_with_a_fraction_exactly,
        restores::a_server_that_is_out_of_memory_extends_and_releases,
        clocks::a_clock_that_is_set_back_does_not_block_a_restore,
        clocks::one_attempt_finds_a_token_that_two_different_clocks_accept,
        clocks::a_fast_client_finds_a_token_that_two_different_clocks_accept,
        clocks::a_rejected_client_with_a_fast_clock_does_not_block_the_lock,
        clocks::tokens_increase_after_all_servers_restart,
        clocks::a_server_with_a_wrong_clock_is_reported_and_outvoted,
        minority::a_distant_server_is_awaited_when_the_quorum_needs_it,
        minority::a_client_connects_and_locks_whatever_one_server_responds,
        minority::connecting_does_not_wait_for_an_unresponsive_server,
        minority::one_server_does_not_decide_the_kind_of_an_error,
        minority::a_server_that_starts_to_evict_loses_its_vote,
        minority::a_duplicate_that_appears_after_connecting_has_no_vote,
        minority::connecting_leaves_no_keys,
        minority::a_long_scan_lists_what_a_majority_holds,
        identity::a_server_that_was_just_demoted_does_not_report_a_loss,
        identity::a_spare_that_takes_over_an_address_counts_as_restarted,
        identity::one_server_at_two_addresses_is_no_majority_for_reads_and_watermarks,
        watermarks::a_watermark_survives_a_rolling_restart_if_it_is_read_in_between,
        watermarks::a_watermark_needs_a_majority_and_its_deletion_all_servers,
    ];
    let slow = Extra::SLOW.tests(tests![
        shared::a_reader_survives_a_rolling_restart_while_others_come_and_go,
        restores::a_holder_with_waiters_survives_a_rolling_restart_of_3_and_5,
        crowd::waiters_without_the_queue_do_not_keep_colliding,
        crowd::waiters_on_new_servers_do_not_keep_colliding,
    ]);
    run_tests(REDIS, tests.into_iter().chain(slow))
}
