//! Connecting over slow networks, through DNS and TLS, with rotating credentials, and from containers.

mod bundles;
pub(crate) mod containers;
mod credentials;
mod dns;
mod environment;
mod identity;
mod libpq;
mod timeouts;
mod tls;
mod tls_pairs;
mod wait;

use lock_lab::{ETCD, Extra, MINIO, POSTGRES, REDIS, ZOOKEEPER, tests};
use lock_matrix::Kind::{self, Etcd, MySql, Postgres, Redis, Redlock, S3, ZooKeeper};
use lock_matrix::{Tests, calls};

use crate::support::version::Version::{Current, Released};

pub(crate) fn register(tests: &mut Tests) {
    let local = tests![
        containers::lockctl_is_position_independent,
        credentials::a_provider_is_refused_where_it_would_be_ignored,
        timeouts::invalid_timeouts_are_refused,
        tls::invalid_options_are_refused,
        tls_pairs::no_pair_lowers_verification_on_redis,
        tls_pairs::the_tls_scheme_of_another_client_is_not_read_as_plaintext,
        tls_pairs::no_pair_lowers_verification_on_the_other_backends,
    ];
    let on_redis = tests![
        bundles::the_systems_variables_name_bundles_with_limits,
        credentials::each_service_of_a_migration_has_its_own_provider,
        dns::a_replica_is_skipped_and_a_second_primary_reported,
        dns::a_rotation_does_not_wait_for_a_bad_address,
        identity::tls_files_that_work_are_adopted,
        timeouts::a_write_pause_is_not_a_dead_connection,
        tls::ssl_cert_reqs_has_the_spellings_of_redis_py,
        wait::a_permanent_error_is_not_retried,
        wait::time_spent_connecting_counts_against_the_wait,
    ];
    let on_postgres = tests![
        environment::a_failed_login_mentions_pgpassword,
        environment::a_job_is_warned_about_locks_in_another_schema,
        environment::pgsslmode_applies_unless_the_url_overrides_it,
        libpq::the_default_root_certificate_applies_whenever_tls_is_required,
    ];
    tests.add(Some(POSTGRES), on_postgres);
    tests.add(
        Some(POSTGRES),
        Extra::POSTGRES.tests(tests![
            libpq::lockctl_accepts_the_same_servers_as_psql,
            libpq::a_chain_that_rustls_refuses_is_judged_as_by_psql
        ]),
    );
    tests.add(None, local);
    tests.add(
        None,
        Extra::MATRIX.tests(tests![
            tls_pairs::no_pair_lowers_verification_on_mysql,
            tls_pairs::no_pair_lowers_verification_in_jdbc_urls
        ]),
    );
    tests.add(Some(REDIS), on_redis);
    tests.add(Some(MINIO), tests![dns::a_proxy_may_drop_the_probe_of_an_address]);
    tests.add(Some(ZOOKEEPER), tests![tls::zookeeper_explains_what_its_client_cannot_do]);
    tests
        .add(Some(ZOOKEEPER), Extra::MATRIX.tests(tests![identity::zookeeper_keeps_the_identity_that_owns_its_znodes]));
    tests.add(Some(ETCD), Extra::MATRIX.tests(tests![identity::etcd_keeps_its_user_when_it_renews_a_token]));
    if containers::are_permitted() {
        let current = tests![
            containers::readers_share_a_lock_across_time_namespaces,
            containers::a_paused_holder_expires_on_time_in_any_time_namespace,
            containers::a_reboot_frees_the_lock_of_a_renamed_container,
            containers::a_sweep_spares_fresh_files_of_other_time_namespaces,
            containers::process_1_reaps_orphans,
        ];
        let with_release = calls![
            containers::time_namespaces_wait_for_each_other(Released("064b90e")),
            containers::a_release_reads_the_record_of_a_time_namespace(Released("064b90e")),
        ];
        tests.add(None, current);
        tests.add(None, calls![containers::time_namespaces_wait_for_each_other(Current)]);
        tests.add(None, Extra::RELEASES.tests(with_release));
        tests.add(Some(POSTGRES), tests![environment::a_user_without_a_name_has_to_specify_one]);
    }
    tests.on_servers(bundles::a_certificate_is_read_or_reported).in_ci(&[Redis]);
    tests.on_servers(bundles::trust_settings_apply_as_in_openssl);
    tests.on_servers(credentials::distant_holders_survive_an_early_password_file);
    tests.on_servers(credentials::a_provider_is_called_for_each_connection).in_ci(&[Redis, Etcd]);
    tests.on_servers(credentials::a_waiter_survives_a_lagging_password_file).in_ci(&[Redis, Etcd]);
    tests.on_servers(dns::a_bad_address_is_skipped).in_ci(&[Redis, Etcd, S3]);
    tests.on_servers(dns::a_holder_follows_a_change_of_address).in_ci(&[Redis, Etcd]);
    tests.on_servers(dns::a_lost_query_is_repeated).in_ci(&[Redis, Etcd]);
    tests.on_servers(dns::a_slow_lookup_fits_the_default_timeouts).in_ci(&[Redis]);
    tests.on_servers(identity::distant_holders_survive_a_switch_to_a_reader);
    tests.on_servers(identity::a_password_file_may_be_deleted_or_emptied).in_ci(&[Redis]);
    tests.on_servers(identity::a_user_without_permission_is_not_adopted).and_cluster().in_ci(&[Redis, Etcd, Postgres]);
    tests
        .on_servers(identity::a_user_with_permission_is_adopted)
        .and_cluster()
        .except(&[S3], "MinIO's temporary keys end with the password of the user that they replace")
        .in_ci(&[Redis, Postgres]);
    tests.on_servers(identity::tls_files_that_do_not_work_are_not_adopted).in_ci(&[Redis]);
    tests.on_servers(timeouts::a_dead_connection_is_replaced_despite_long_timeouts).in_ci(&[Redis, Etcd]);
    tests.on_servers(timeouts::a_long_op_timeout_outlasts_a_stall).in_ci(&[Redis]);
    tests.on_servers(timeouts::a_slow_handshake_may_take_the_connect_timeout).in_ci(&[Redis, Etcd]);
    tests.on_servers(timeouts::connect_timeout_limits_connecting).in_ci(&[Redis, Etcd]);
    tests.on_servers(timeouts::defaults_work_over_tls_at_300_ms).in_ci(&[Redis, Etcd]);
    tests
        .on_servers(tls::a_tls_url_for_a_plain_port_gets_a_hint)
        .except(&[Kind::Kubernetes], "the API server has no plain port")
        .in_ci(&[Redis, Redlock]);
    tests.on_servers(tls::errors_are_sentences).in_ci(&[Redis, Etcd]);
    tests.on_servers(tls::with_tls_keeps_the_urls_ca).in_ci(&[Redis, Postgres]);
    tests.on_servers(wait::a_job_may_start_before_its_service).in_ci(&[Redis, Etcd]);
    tests.on_servers(wait::a_short_wait_acquires_a_free_lock).in_ci(&[Redis, Etcd]);
    tests
        .on_servers(tls::a_plain_url_for_a_tls_port_gets_a_hint)
        .except(&[Postgres, MySql], "it negotiates TLS on its only port");
    tests
        .on_servers(dns::a_bad_address_is_skipped_with_tls)
        .except(&[ZooKeeper], "its client crate skips only an address that refuses the connection")
        .in_ci(&[Redis, Redlock, Etcd, Postgres]);
    let reason = "its client crate does not accept our certificate verifier";
    tests.on_servers(tls::a_self_signed_certificate_is_trusted).except(&[ZooKeeper], reason).in_ci(&[Redis, Postgres]);
    tests.on_servers(tls::the_name_can_be_overridden_or_ignored).except(&[ZooKeeper], reason).in_ci(&[Redis, Etcd]);
}
