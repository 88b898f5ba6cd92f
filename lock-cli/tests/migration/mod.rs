//! `lockctl migrate` on real services.

mod commands;
mod counter;
mod mistakes;
mod rollout;
pub(crate) mod worker;

use lock_lab::{ETCD, Extra, REDIS, tests};

use crate::support::deployment::Kind::{Etcd, File, Postgres, Redis, RedisCluster, Redlock, ZooKeeper};
use crate::support::registry::{Tests, calls, needing};

pub(crate) fn tests() -> Tests {
    let tests = tests![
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
    let with_etcd = calls![
        mistakes::busy_clients_cause_no_refusal([Redis, Etcd], 20),
        mistakes::clients_with_swapped_urls_do_not_deadlock(Etcd),
    ];
    let many_switches = calls![
        mistakes::busy_clients_cause_no_refusal([Redis, Etcd], 200),
        mistakes::busy_clients_cause_no_refusal([Redlock, Postgres], 200),
        mistakes::busy_clients_cause_no_refusal([ZooKeeper, RedisCluster], 200),
    ];
    let rollouts = tests![rollout::without_faults, rollout::with_kills_and_pauses];
    macro_rules! mistakes_on {
        ($kind:ident) => {
            calls![
                mistakes::a_forgotten_standby_is_reported($kind),
                mistakes::doctor_compares_a_configuration_with_the_record($kind),
                mistakes::one_service_under_two_names_is_refused($kind),
            ]
        };
    }
    macro_rules! slow_on_each {
        ($($kind:ident),+) => {
            [$(needing($kind.program(), Extra::MIGRATION.tests(mistakes_on!($kind)), [])),+].concat()
        };
    }
    [
        needing(Some(REDIS), tests.into_iter().chain(Extra::MIGRATION.tests(rollouts)), []),
        needing(Some(ETCD), with_etcd.into_iter().chain(Extra::MIGRATION.tests(many_switches)), []),
        needing(None, mistakes_on!(File), []),
        needing(Some(REDIS), mistakes_on!(Redis), []),
        slow_on_each!(RedisCluster, Redlock, Etcd, ZooKeeper, Postgres),
    ]
    .concat()
}
