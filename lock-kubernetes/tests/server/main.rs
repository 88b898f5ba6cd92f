//! What is specific to Kubernetes, on a real API server.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod client_go;
#[path = "../common/mod.rs"]
mod common;
mod configuration;
mod credentials;
mod errors;
mod leases;
mod other_servers;
mod permissions;
mod restart;
mod server_times;
mod support;
mod watches;

use std::process::ExitCode;

use lock_lab::{Extra, KUBE_APISERVER, run_tests_with, tests};

fn main() -> ExitCode {
    let local = tests![
        configuration::an_invalid_url_is_refused_without_showing_its_token,
        configuration::an_unusable_kubeconfig_is_explained_without_its_secrets,
    ];
    let on_server = tests![
        restart::holders_waiters_and_watches_survive_a_restart_of_the_api_server,
        client_go::there_is_one_leader_in_either_order,
        client_go::a_cleared_identity_frees_no_lock_and_is_restored,
        credentials::the_setters_replace_the_urls_tls_and_login,
        credentials::a_rotated_token_is_used_once_the_old_one_is_rejected,
        credentials::a_plugin_outlasts_the_removal_or_the_replacement_of_its_kubeconfig,
        credentials::a_kubeconfig_or_its_plugin_can_supply_a_certificate,
        credentials::a_client_stays_with_its_cluster_when_the_kubeconfig_changes,
        errors::a_missing_namespace_is_neither_a_free_lock_nor_a_watermark_of_0,
        errors::a_terminating_namespace_refuses_new_leases_and_keeps_its_holders,
        errors::a_failed_write_reports_whether_it_may_have_had_an_effect,
        errors::the_response_of_a_proxy_is_never_a_free_lock,
        errors::a_write_that_the_server_alters_is_no_grant,
        leases::the_stored_format_is_read_and_written,
        leases::an_existing_lease_keeps_its_fields_and_is_not_deleted,
        leases::a_dead_foreign_holder_expires_by_the_servers_clock,
        leases::a_late_acquire_fails_after_a_release_or_a_deletion,
        leases::a_listing_has_all_pages,
        leases::the_largest_record_fits_in_a_lease,
        other_servers::a_version_in_nanoseconds_gives_a_token_and_other_large_ones_are_refused,
        other_servers::a_stamp_that_renewals_do_not_move_expires_no_foreign_holder,
        other_servers::a_gateway_that_forbids_the_probes_blocks_no_lock,
        permissions::each_missing_verb_is_named,
        permissions::a_role_with_resource_names_suffices_for_those_locks,
        server_times::a_go_leader_keeps_its_whole_duration_after_a_slow_renewal,
        server_times::the_first_grant_of_a_name_does_not_count_from_the_date_of_its_404,
        watches::a_watch_that_the_server_ends_is_resumed,
        watches::many_leases_share_a_few_watches,
    ];
    let slow = Extra::KUBERNETES.tests(tests![
        credentials::a_token_file_is_reread_before_the_old_token_is_rejected,
        restart::a_thousand_locks_are_kept_with_the_default_settings,
    ]);
    let on_server = on_server.into_iter().chain(slow).map(|test| (Some(KUBE_APISERVER), test));
    let status = run_tests_with(on_server.chain(local.map(|test| (None, test))));
    support::stop_cluster();
    status
}
