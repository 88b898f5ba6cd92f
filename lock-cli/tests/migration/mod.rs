//! `lockctl migrate` on real services.

mod commands;
mod counter;
mod mistakes;
mod rollout;
pub(crate) mod worker;

use lock_lab::{ETCD, Extra, REDIS, tests};
use lock_matrix::Kind::{Etcd, File, MySql, Postgres, Redis, RedisCluster, Redlock, ZooKeeper};
use lock_matrix::{Tests, calls};

pub(crate) fn register(tests: &mut Tests) {
    let on_redis = tests![
        commands::a_switch_waits_for_holders_of_one_service,
        commands::the_printed_configurations_continue_the_tokens,
        commands::a_periodic_job_does_not_run_again_on_the_new_service,
        commands::a_password_is_printed_only_on_request,
        commands::an_outage_is_reported_and_leaves_no_lock,
        commands::a_nested_lockctl_uses_both_services,
        commands::a_lock_is_kept_in_two_directories,
        commands::a_wrong_configuration_is_explained,
        mistakes::a_rehearsal_is_reported_until_it_is_discarded,
        mistakes::a_url_that_overrides_a_migration_is_reported,
        mistakes::reset_refuses_the_record,
        mistakes::a_refusal_or_a_timeout_names_the_service,
    ];
    let many_switches = calls![
        mistakes::busy_clients_cause_no_refusal([Redis, Etcd], 200),
        mistakes::busy_clients_cause_no_refusal([Redlock, Postgres], 200),
        mistakes::busy_clients_cause_no_refusal([ZooKeeper, RedisCluster], 200),
    ];
    let rollouts = tests![rollout::without_faults, rollout::with_kills_and_pauses];
    tests.add(Some(REDIS), on_redis);
    tests.add(Some(REDIS), Extra::MIGRATION.tests(rollouts));
    tests.add(Some(ETCD), Extra::MIGRATION.tests(many_switches));
    tests.on_each(commands::tokens_and_jobs_move_in_both_directions).in_ci(&[MySql]);
    tests.on_each(mistakes::busy_clients_permit_20_switches);
    tests.on_each(mistakes::clients_with_swapped_urls_do_not_deadlock).in_ci(&[Etcd]);
    tests.on_each(mistakes::a_forgotten_standby_is_reported).and_cluster().in_ci(&[File, Redis]);
    tests.on_each(mistakes::doctor_compares_a_configuration_with_the_record).and_cluster().in_ci(&[File, Redis]);
    tests.on_each(mistakes::one_service_under_two_names_is_refused).and_cluster().in_ci(&[File, Redis]);
}
