//! Swapping backends: what carries over, and what is reported if it does not.
mod choosing;
pub(crate) mod environment;
mod namespaces;
mod other_executor;
mod output;
mod redis_errors;
mod requirements;

use std::time::Duration;

use lock_lab::{ETCD, Extra, MARIADB, POSTGRES, REDIS, Server, ZOOKEEPER, redis, tests};
use lock_matrix::Kind::{self, Etcd, File, MySql, Redis, ZooKeeper};
use lock_matrix::{Tests, calls, until};

use crate::support::service::redis_command;

pub(crate) fn register(tests: &mut Tests) {
    let local = tests![
        choosing::an_option_of_another_backend_gets_its_equivalent,
        choosing::a_field_in_a_url_is_named_as_a_field,
        choosing::a_refusal_recommends_no_backend_with_a_smaller_scope,
        choosing::every_listed_setup_meets_the_requirements,
        choosing::every_suggestion_is_a_configuration,
        choosing::order_and_ttl_limits_are_those_of_the_manual,
        choosing::urls_can_be_compared,
        environment::an_application_selects_the_locks_that_lockctl_does,
        namespaces::an_overriding_url_keeps_the_namespace,
        requirements::a_directory_in_memory_lacks_durable_tokens,
    ];
    let on_redis = tests![
        redis_errors::a_backup_is_named_as_the_cause_of_a_lock_delay,
        redis_errors::a_command_that_scripts_may_not_call_is_named,
        redis_errors::a_renamed_or_denied_time_is_named,
        redis_errors::a_denied_key_is_not_reported_as_denied_commands,
        redis_errors::doctor_does_not_say_that_locks_work_during_a_delay,
        redis_errors::doctor_warns_of_a_writable_replica,
        requirements::a_failover_needs_confirmations_from_every_redis_replica,
        requirements::a_replica_that_only_the_sentinels_know_gets_a_warning,
    ];
    let on_postgres =
        tests![requirements::a_failover_needs_a_synchronous_standby, requirements::postgres_without_fsync_is_refused];
    let on_etcd = tests![
        namespaces::a_migration_without_a_namespace_ignores_those_with_one,
        namespaces::the_manuals_configuration_migrates_beside_another_namespace,
    ];
    tests.add(None, local);
    tests.add(Some(REDIS), on_redis);
    tests.add(Some(POSTGRES), on_postgres);
    tests.add(Some(MARIADB), tests![requirements::mysql_that_defers_its_flush_is_refused]);
    tests.add(Some(ETCD), on_etcd);
    tests.add(Some(ETCD), calls![requirements::a_single_server_gets_a_warning(Etcd)]);
    tests.add(Some(ZOOKEEPER), Extra::MATRIX.tests(calls![requirements::a_single_server_gets_a_warning(ZooKeeper)]));
    tests.on_each_with(namespaces::one_configuration_runs_every_primitive, None).in_ci(Kind::FAST).in_ci(&[MySql]);
    let distance = Some(Duration::from_millis(70));
    tests.on_each_with(namespaces::one_configuration_runs_every_primitive, distance).on_servers();
    tests.on_each(namespaces::a_long_listing_stays_in_its_namespace);
    tests.on_each(namespaces::commands_name_their_namespace_and_the_others).in_ci(&[Redis, Etcd]);
    tests.on_each(namespaces::the_suite_passes_in_a_namespace);
    tests.on_each_with(other_executor::the_async_api_needs_no_tokio_runtime, None).in_ci(&[Redis]);
    tests.on_each_with(other_executor::the_async_api_needs_no_tokio_runtime, distance).on_servers();
    tests.on_each(output::times_count_from_the_grant_and_from_the_start_of_the_wait).in_ci(&[Etcd, MySql]);
    tests.on_each(output::what_the_backend_cannot_do_is_reported).in_ci(&[File, Redis, Etcd, MySql]);
}

/// Starts a replica, and waits until `primary` has this many.
async fn add_replica(primary: &Server, total: usize) -> Server {
    redis_command(primary, "CONFIG SET repl-diskless-sync-delay 0").await;
    let port = primary.address().port().to_string();
    let replica = Server::start(|own| redis(own).with_args(["--replicaof", "127.0.0.1", &port])).await.unwrap();
    until(async || {
        // A replica acknowledges only once it has received a write.
        redis_command(primary, "PUBLISH replication test").await;
        let info = redis_command(primary, "INFO replication").await;
        info.lines().filter(|line| line.contains("state=online") && !line.contains("offset=0,")).count() == total
    })
    .await;
    replica
}
