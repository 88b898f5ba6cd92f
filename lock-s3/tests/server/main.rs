//! What is specific to S3, on real servers. With [`job::FLAG`], this program is one lock holder.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

#[path = "../common/mod.rs"]
mod common;
mod credentials;
mod deployments;
mod errors;
mod job;
mod probe;
mod records;
mod support;

use std::process::ExitCode;

use lock_lab::{Extra, MINIO, SEAWEEDFS, run_tests_with, tests};

fn main() -> ExitCode {
    if let [_, flag, name, data @ ..] = &Vec::from_iter(std::env::args())[..]
        && flag == job::FLAG
    {
        return job::run(name, data.first());
    }
    let quick = tests![
        job::the_fence_rejects_the_write_of_a_job_that_was_paused_past_its_lease,
        credentials::the_documented_policy_suffices_and_each_of_its_actions_is_needed,
        credentials::the_environment_selects_the_service_that_issues_keys,
        credentials::expired_keys_are_replaced_and_a_failing_provider_is_transient,
        deployments::the_servers_certificate_is_checked_and_its_region_is_followed,
        deployments::the_setters_replace_the_urls_tls_and_login,
        errors::a_missing_bucket_is_neither_a_free_lock_nor_a_watermark_of_0,
        errors::an_endpoint_with_the_bucket_gives_no_second_set_of_locks,
        errors::a_failed_read_is_never_a_free_lock,
        errors::a_failed_write_is_not_resent_and_may_have_had_an_effect,
        errors::each_kind_of_conflict_leads_to_a_new_read,
        errors::no_error_shows_a_secret,
        probe::a_store_that_ignores_a_condition_or_checks_it_early_is_refused_even_without_a_preflight,
        probe::doctor_finds_a_fault_that_the_first_probe_misses,
        probe::the_probe_of_a_fence_survives_resets_after_a_conflict,
        probe::a_failed_probe_is_repeated_and_concurrent_calls_share_one,
        probe::concurrent_doctors_pass_and_leave_one_object,
        probe::versioning_and_the_expiry_of_current_objects_are_reported,
        probe::replication_and_different_clocks_are_reported,
        probe::the_date_of_an_error_is_not_reported_as_clock_skew,
        records::the_stored_format_is_read_and_written,
        records::every_name_has_its_own_object,
        records::each_operation_needs_the_documented_requests,
        records::the_first_grant_of_a_name_does_not_count_from_the_date_of_its_404,
        records::a_listing_has_all_pages,
        records::a_late_write_fails_after_the_release_of_its_claim,
        records::other_content_is_kept_until_a_force_release,
        records::each_write_requests_the_configured_encryption,
    ];
    let slow = tests![deployments::more_than_a_page_of_locks_survives_a_restart_with_the_default_settings];
    let seaweedfs = tests![deployments::seaweedfs_passes_the_probe_keeps_names_apart_and_gets_no_new_bucket];
    let on_minio = quick.into_iter().chain(Extra::S3.tests(slow)).map(|test| (Some(MINIO), test));
    let status = run_tests_with(on_minio.chain(Extra::S3.tests(seaweedfs).map(|test| (Some(SEAWEEDFS), test))));
    support::stop_server();
    status
}
