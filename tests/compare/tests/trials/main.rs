//! Trials on real servers, and clients with one flaw each, which the rules have to find.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod added;
mod command_line;
mod exploration;
mod flaw_detection;
mod flawed_clients;
mod scenarios;

use std::process::ExitCode;

use lock_lab::{ETCD, MARIADB, MINIO, POSTGRES, REDIS, run_tests_with, tests};

fn main() -> ExitCode {
    if std::env::var_os(added::IS_ADDED).is_some() {
        return added::main();
    }
    if let Some(status) = lock_compare::run_if_child_process(flawed_clients::client) {
        return status;
    }
    if std::env::var_os(flawed_clients::FLAW_OF_REDIS).is_some() {
        return lock_compare::main();
    }
    let on_redis = tests![
        exploration::two_holders_on_redis_are_found_reduced_and_judged_a_trade_off,
        exploration::a_flaw_inside_the_assumptions_fails_the_exploration,
        scenarios::a_paused_holder_harms_what_checks_no_tokens,
        scenarios::a_grant_that_comes_late_is_none,
        scenarios::a_request_that_arrives_late_leaves_nothing,
        scenarios::two_holders_after_a_crash_are_distinguished_by_their_tokens,
        scenarios::a_fence_at_writes_alone_loses_updates,
        scenarios::rslock_loses_a_lock_in_a_restart,
        flaw_detection::a_deadline_that_counts_from_the_reply_lets_two_in,
        flaw_detection::a_clock_jump_hits_a_client_if_locks_expire_by_its_clock,
        flaw_detection::a_release_without_a_check_allows_two_holders,
        flaw_detection::tokens_that_each_client_counts_by_itself_do_not_rise,
        flaw_detection::a_counter_that_is_lost_turns_the_fence_against_the_holder,
        flaw_detection::a_client_that_leaves_no_mark_leaves_a_ghost,
        flaw_detection::a_watch_over_the_lease_that_can_be_blocked_reports_too_late,
        scenarios::one_confirming_replica_keeps_a_lock_through_a_failover,
        added::a_fault_that_was_not_injected_is_untested,
        added::a_violation_that_the_capabilities_rule_out_is_a_bug_and_keeps_its_logs,
        added::a_trial_that_does_not_complete_keeps_its_logs,
        command_line::an_interrupted_run_leaves_nothing_behind,
        command_line::a_server_that_is_missing_is_named_with_its_package,
        command_line::what_is_wrong_in_the_command_line_is_named,
    ];
    let on_postgres = tests![
        scenarios::postgres_keeps_a_lock_through_a_crash,
        scenarios::postgres_tokens_survive_a_failover,
        scenarios::a_failover_to_a_clock_that_is_behind_defeats_fencing_without_a_synchronous_standby,
        scenarios::a_restore_gives_two_holders_whose_tokens_increase,
    ];
    let on_mysql = tests![scenarios::a_delayed_response_on_a_record_store_is_that_of_the_write];
    let on_s3 = tests![scenarios::a_clock_jump_gives_two_holders_on_s3_without_a_takeover_delay];
    let mut all = Vec::from_iter(on_redis.into_iter().map(|test| (Some(REDIS), test)));
    all.extend(on_postgres.map(|test| (Some(POSTGRES), test)));
    all.extend(on_mysql.map(|test| (Some(MARIADB), test)));
    all.extend(on_s3.map(|test| (Some(MINIO), test)));
    // The clock of a Go program can be set only on x86-64.
    let on_etcd = tests![scenarios::a_clock_jump_on_etcd_gives_no_second_holder];
    all.extend(on_etcd.into_iter().filter(|_| cfg!(target_arch = "x86_64")).map(|test| (Some(ETCD), test)));
    run_tests_with(all)
}
