//! Where `aws` and `kubectl` connect, lockctl connects as the same identity. The tests run both in one environment.
//!
//! The AWS CLI is slow to install and to start, so only the part `s3` runs the scenarios with it.
mod aws;
mod aws_buckets;
mod aws_endpoints;
mod aws_files;
mod aws_nested;
mod aws_profiles;
mod aws_roles;
mod home;
mod kubeconfig_files;
mod kubeconfigs;
mod kubernetes_access;
mod tunnel;

use lock_lab::{Extra, MINIO, Program, tests};
use lock_matrix::{Tests, calls};

use self::aws::Client;

const AWS_CLI: Program = Program { name: "aws", package: "awscli" };

pub(crate) fn register(tests: &mut Tests) {
    let on_s3 = tests![
        aws_nested::a_session_token_goes_only_to_a_server_that_it_was_paired_with,
        aws_buckets::keys_in_variables_keep_their_server_and_warn_of_their_expiry,
    ];
    let with_cli =
        tests![the_aws_cli_passes_the_same_scenarios, aws_buckets::the_manuals_lifecycle_rules_keep_the_others];
    let with_releases = calls![
        aws_roles::the_setups_of_a_release_reach_the_same_locks("b632b36b"),
        aws_roles::the_setups_of_a_release_reach_the_same_locks("b0597589"),
    ];
    let local = tests![
        aws_files::an_oversized_file_is_refused_with_its_limit,
        kubeconfig_files::an_oversized_kubeconfig_is_refused_with_its_limit,
        lockctl_reads_the_files_of_the_aws_cli,
    ];
    tests.add(None, local);
    tests.add(Some(MINIO), on_s3);
    let slow_on_s3 = tests![
        lockctl_selects_the_identity_of_the_aws_cli,
        lockctl_reaches_the_buckets_of_the_aws_cli,
        aws_profiles::an_unsupported_source_is_named_and_a_supported_one_is_shown,
        aws_profiles::a_holder_refreshes_the_keys_of_its_profile_and_keeps_its_server,
        aws_profiles::a_job_that_changes_its_profile_keeps_its_lock,
        aws_roles::the_role_replaces_a_broken_profile_unless_a_variable_names_it,
        aws_buckets::a_direct_connection_keeps_working_beside_a_proxy,
        aws_buckets::a_denial_through_the_proxy_leads_back_to_a_direct_connection,
    ];
    tests.add(Some(MINIO), Extra::MATRIX.tests(slow_on_s3));
    tests.add(Some(MINIO), Extra::RELEASES.tests(with_releases));
    tests.add(Some(AWS_CLI), Extra::S3.tests(with_cli));
    tests.add(Some(lock_lab::KUBE_APISERVER), Extra::MATRIX.tests(tests![lockctl_connects_where_kubectl_does]));
}

async fn lockctl_selects_the_identity_of_the_aws_cli() {
    aws_profiles::each_source_has_its_place_in_the_order(Client::Lockctl).await;
    aws_profiles::a_failing_source_is_not_replaced(Client::Lockctl).await;
    aws_profiles::a_refreshed_sso_token_is_stored(Client::Lockctl).await;
}

async fn lockctl_reaches_the_buckets_of_the_aws_cli() {
    aws_buckets::the_region_and_a_checksum_are_corrected(Client::Lockctl).await;
    aws_buckets::a_proxy_leads_to_the_server(Client::Lockctl).await;
    aws_buckets::the_ca_bundle_of_the_profile_applies_to_any_keys(Client::Lockctl).await;
    aws_buckets::the_ca_bundle_applies_to_an_https_proxy(Client::Lockctl).await;
    aws_endpoints::the_region_and_the_settings_select_the_host(Client::Lockctl).await;
}

async fn lockctl_reads_the_files_of_the_aws_cli() {
    aws_files::each_spelling_gives_the_same_key_and_region(Client::Lockctl).await;
}

async fn the_aws_cli_passes_the_same_scenarios() {
    aws_files::each_spelling_gives_the_same_key_and_region(Client::AwsCli).await;
    aws_profiles::each_source_has_its_place_in_the_order(Client::AwsCli).await;
    aws_profiles::a_failing_source_is_not_replaced(Client::AwsCli).await;
    aws_profiles::a_refreshed_sso_token_is_stored(Client::AwsCli).await;
    aws_buckets::the_region_and_a_checksum_are_corrected(Client::AwsCli).await;
    aws_buckets::a_proxy_leads_to_the_server(Client::AwsCli).await;
    aws_buckets::the_ca_bundle_of_the_profile_applies_to_any_keys(Client::AwsCli).await;
    aws_buckets::the_ca_bundle_applies_to_an_https_proxy(Client::AwsCli).await;
    aws_endpoints::the_region_and_the_settings_select_the_host(Client::AwsCli).await;
}

/// The checks share one server, which takes seconds to start.
async fn lockctl_connects_where_kubectl_does() {
    let cluster = lock_lab::Kubernetes::start().await.unwrap();
    kubeconfigs::each_shape_gives_the_identity_that_kubectl_has(&cluster).await;
    kubeconfigs::an_authority_is_not_ignored_beside_insecure_skip_tls_verify(&cluster).await;
    kubeconfig_files::text_is_read_as_kubectl_reads_it(&cluster).await;
    kubeconfigs::a_context_may_have_an_at_sign(&cluster).await;
    kubernetes_access::each_proxy_setting_leads_to_the_server(&cluster).await;
    kubernetes_access::a_slow_sign_in_runs_once(&cluster).await;
    kubernetes_access::doctor_reuses_its_leases_and_a_denial_names_the_lease_of_a_job(&cluster).await;
}
