//! What is specific to this backend, on MariaDB or on the server in `LOCK_TEST_MYSQLD`.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod access;
mod connections;
mod gates;
mod proxies;
mod replicas;
mod settings;
mod support;
mod table;

use std::process::ExitCode;

use lock_lab::{Extra, MARIADB, run_tests, tests};

fn main() -> ExitCode {
    let quick = tests![
        access::each_tls_mode_verifies_what_it_names,
        access::the_setters_replace_the_urls_tls_and_login,
        access::with_tls_never_connects_in_plaintext,
        access::a_holder_survives_the_rotation_of_its_password,
        access::the_urls_of_applications_are_accepted_or_explained,
        access::options_for_other_protections_or_servers_are_refused,
        connections::waiters_and_cancelled_calls_leave_a_holder_its_only_connection,
        connections::a_row_that_a_transaction_blocks_fails_only_its_own_lock,
        connections::commits_that_wait_for_a_replica_do_not_use_up_the_connections,
        connections::reads_that_the_network_lost_do_not_delay_later_connections,
        connections::a_delayed_write_does_not_restore_a_released_grant,
        gates::the_clients_of_a_busy_lock_wait_at_its_gate_and_then_close_it,
        gates::a_busy_gate_starves_no_reader_newcomer_or_cancelling_client,
        gates::a_gate_that_never_opens_is_bypassed,
        gates::no_client_waits_at_a_gate_if_connections_are_scarce,
        proxies::a_sidecar_gets_the_password_only_after_an_opt_in,
        proxies::a_proxy_that_runs_one_statement_at_a_time_gets_them_singly,
        proxies::an_error_with_a_wrong_sequence_number_keeps_its_text,
        replicas::not_even_an_administrator_writes_to_a_read_only_server,
        replicas::a_client_follows_a_switchover_with_each_log_format,
        settings::the_end_of_daylight_saving_time_moves_no_deadline,
        settings::a_crash_keeps_every_grant_whatever_the_session_defaults,
        settings::preflight_reports_what_can_lose_a_grant,
        table::reads_create_nothing_and_the_printed_schema_is_enough,
        table::short_lived_clients_delete_only_unused_rows,
        table::a_new_lock_needs_one_write_and_a_read_only_now_and_then,
        table::a_delayed_insert_grants_nothing_after_its_release_or_a_minute,
        table::the_first_format_is_read_and_written,
    ];
    let slow = tests![
        connections::extra_connections_are_closed_and_a_killed_one_is_replaced,
        connections::five_thousand_locks_survive_a_crash_with_default_settings,
        replicas::a_release_reads_only_if_its_write_cannot_check_read_only,
    ];
    let groups = tests![
        replicas::a_member_is_refused_until_it_has_joined_its_group,
        replicas::a_holder_leaves_a_member_that_a_backup_has_locked,
    ];
    let plugins = tests![access::an_ed25519_account_authenticates_like_the_official_client];

    let mut selected = Vec::from(quick);
    selected.extend(Extra::MYSQL.tests(slow));
    let is_mysql = std::env::var_os("LOCK_TEST_MYSQLD").is_some_and(|path| !path.is_empty());
    if is_mysql {
        selected.extend(groups);
    } else {
        selected.extend(Extra::MYSQL.tests(plugins));
    }
    run_tests(MARIADB, selected)
}
