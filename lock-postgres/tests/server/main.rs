//! What the conformance suite cannot check: the schema, durability, connections, authentication and the doctor.
#![cfg(test)]

mod access;
mod connections;
mod contention;
mod doctor;
mod durability;
mod guest;
mod parking;
mod schema;
mod standbys;
mod support;
mod watermarks;

use std::process::ExitCode;

use lock_lab::{Extra, PGBOUNCER, PGPOOL, POSTGRES, run_tests_with, tests};

fn main() -> ExitCode {
    let direct = tests![
        access::a_missing_database_is_named,
        access::a_server_without_its_key_is_refused,
        access::a_unix_socket_works,
        access::a_version_1_certificate_needs_the_signature_of_the_authority,
        access::each_password_method_works_and_rejects_a_wrong_password,
        access::each_sslmode_verifies_what_it_does_in_libpq,
        access::channel_binding_works_and_can_be_required,
        access::optional_tls_falls_back_to_plain_text,
        access::the_setters_replace_the_tls_mode_and_the_credentials_of_the_url,
        access::with_tls_keeps_the_authority_and_the_channel_binding_of_the_url,
        connections::a_client_has_two_connections_for_any_number_of_tasks,
        connections::a_listener_gives_its_connection_up_for_requests,
        connections::a_listener_leaves_the_last_connections_to_requests,
        connections::a_login_that_is_stuck_is_overtaken,
        connections::a_release_notifies_only_the_next_waiter,
        connections::a_resent_acquire_cannot_land_after_the_release,
        connections::a_resent_force_release_spares_the_next_holder,
        connections::a_slow_login_is_duplicated_once_at_most,
        connections::a_slow_request_succeeds_despite_a_short_lock_timeout,
        connections::an_operation_is_one_statement,
        connections::opposite_orders_in_concurrent_batches_do_not_deadlock,
        connections::retries_do_not_accumulate_server_processes,
        connections::statements_are_prepared_only_without_a_proxy,
        connections::without_notifications_a_waiter_polls_over_one_connection,
        contention::a_batch_of_extensions_holds_no_row_while_it_waits,
        contention::an_acquire_cannot_overtake_an_extension,
        contention::an_extension_waits_for_no_waiter,
        contention::an_overdue_extension_is_not_woken_by_each_batch_ahead_of_it,
        contention::an_old_snapshot_is_reported_and_costs_no_page_per_dead_row,
        contention::only_what_a_crash_must_not_undo_waits_for_its_commit,
        doctor::lock_tables_in_another_schema_are_reported,
        doctor::settings_that_weaken_locks_are_reported,
        doctor::standbys_and_a_second_primary_are_reported,
        durability::a_crash_keeps_locks_and_tokens_despite_asynchronous_commit,
        durability::a_grant_that_no_standby_confirmed_is_not_returned,
        durability::a_release_that_a_crash_undoes_blocks_the_lock_until_its_expiry_at_most,
        durability::tokens_increase_after_promotion_of_a_lagging_standby,
        guest::an_option_forbids_creation,
        guest::no_lock_is_acquired_in_the_tables_of_a_subscription,
        guest::no_table_is_created_in_a_publication,
        guest::only_an_acquire_or_a_watermark_creates_the_schema,
        parking::a_client_stops_parking_if_its_requests_reach_another_process,
        parking::a_parked_acquire_cannot_land_after_the_release,
        parking::a_parked_acquire_does_not_delay_the_waiter_of_another_lock,
        parking::a_parked_grant_needs_no_request_and_has_the_remaining_ttl,
        parking::a_parked_grant_that_no_standby_confirmed_is_not_returned,
        parking::a_waiter_stops_parking_behind_a_long_hold_and_keeps_one_bell,
        parking::an_old_parked_grant_is_checked_again,
        parking::busy_clients_park_without_another_connection,
        schema::a_client_outlives_its_schema,
        schema::a_new_role_for_each_job_works_after_the_advice_of_the_error,
        schema::a_newer_or_incomplete_schema_is_explained,
        schema::a_role_without_ddl_permission_works_after_the_printed_sql,
        schema::a_role_needs_only_its_own_empty_schema,
        schema::a_schema_gains_the_second_procedure_and_works_without_it,
        schema::any_schema_name_lock_name_and_label_is_data,
        schema::clients_can_race_to_create_the_schema,
        schema::expired_rows_are_deleted,
        schema::locks_are_listed_in_pages,
        standbys::a_promoted_standby_is_preferred_to_the_old_primary,
        standbys::a_read_fails_unless_it_reaches_the_primary,
        standbys::no_lock_is_granted_while_the_old_primary_still_commits,
        watermarks::an_older_schema_gains_watermarks_on_first_use_or_from_an_administrator,
        watermarks::batches_create_the_schema_and_survive_conflicts_and_a_crash,
        watermarks::a_crash_keeps_a_watermark_despite_asynchronous_commit,
    ];
    let pooled = Extra::POSTGRES.tests(tests![
        access::pgbouncer_errors_are_classified,
        connections::retries_through_pgbouncer_do_not_accumulate_server_processes,
        connections::waiters_poll_through_pgbouncer,
        connections::a_notification_for_another_client_does_not_stop_the_polling,
        parking::no_bell_is_locked_through_pgbouncer,
    ]);
    let balanced = Extra::POSTGRES.tests(tests![standbys::reads_reach_the_primary_through_pgpool]);
    let slow = Extra::POSTGRES.tests(tests![standbys::the_listener_follows_the_requests_to_a_promoted_standby]);
    let direct = direct.into_iter().chain(slow).map(|test| (Some(POSTGRES), test));
    let pooled = pooled.map(|test| (Some(PGBOUNCER), test)).chain(balanced.map(|test| (Some(PGPOOL), test)));
    run_tests_with(direct.chain(pooled))
}
