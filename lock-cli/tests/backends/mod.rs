//! lockctl on each network backend, with holders and servers that are killed, paused and partitioned.
mod busy_host;
mod cluster;
mod etcd;
mod foreign_data;
mod kubernetes;
mod mysql;
mod nested;
mod operator;
mod outage;
mod record_stores;
mod redis;
mod redlock;
mod s3;
mod sentinel;
mod zookeeper;

use lock_config::Schemes;
use lock_lab::{ETCD, Extra, KUBE_APISERVER, MARIADB, MINIO, REDIS, ZOOKEEPER, tests};

use crate::support::deployment::Kind::{Etcd, File, Postgres, Redis, Redlock, ZooKeeper};
use crate::support::registry::{Tests, calls, needing};

/// Returns the schemes of this program when it acts as lockctl.
pub(crate) fn schemes() -> Schemes {
    outage::with_dead_services(Schemes::builtin().with("redlock", redlock::with_short_leases))
}

pub(crate) fn tests() -> Tests {
    macro_rules! on_three_servers {
        ($kind:ident) => {
            needing(
                $kind.program(),
                calls![cluster::the_suite_runs_on_an_operators_servers($kind)].into_iter().chain(
                    Extra::TOPOLOGIES.tests(calls![
                        cluster::the_count_comes_out_right_while_a_server_dies($kind),
                        cluster::the_count_comes_out_right_even_if_holders_are_killed($kind),
                        cluster::the_command_of_a_stopped_holder_is_dead_before_the_next_one_runs($kind),
                        cluster::the_command_of_a_holder_that_is_cut_off_is_dead_before_the_next_one_runs($kind),
                    ]),
                ),
                [],
            )
        };
    }
    macro_rules! on_each {
        ($($kind:ident),+ => $call:path) => {
            [$(needing($kind.program(), calls![$call($kind)], [])),+].concat()
        };
    }
    let local = tests![
        outage::what_was_refused_leaves_nothing_to_be_told,
        outage::what_may_have_happened_is_told,
        outage::whoever_waits_for_a_free_lock_is_told_what_is_in_the_way,
    ];
    let on_redis = tests![
        redis::the_count_comes_out_right_even_if_holders_are_killed,
        redis::the_command_of_a_stopped_holder_is_dead_before_the_next_one_runs,
        redis::the_command_of_a_holder_that_is_cut_off_is_dead_before_the_next_one_runs,
        redis::a_command_always_has_time_for_the_tolerated_outage,
        redis::tokens_rise_over_lost_data,
        redis::each_trouble_has_its_status_and_no_output_has_the_password,
        redis::the_suite_runs_on_an_operators_server,
        redis::fencing_tokens_go_on_rising_when_locks_move_to_another_service_and_back,
        redis::the_doctor_says_what_is_wrong_with_a_server_and_what_it_means,
        redis::doctor_notes_a_missing_permission_for_watermarks,
        redis::a_lock_delay_fails_a_job_that_cannot_wait_and_delays_one_that_can,
        redis::doctor_does_not_start_the_lock_delay_of_a_spare,
        redis::clients_with_different_lock_delays_are_warned,
        redis::a_job_is_skipped_if_its_period_ends_while_it_connects,
        foreign_data::a_force_release_keeps_an_applications_key_unless_it_is_confirmed,
        redlock::new_servers_are_all_that_it_takes,
        redlock::the_suite_runs_on_an_operators_servers,
    ];
    [
        needing(None, local, []),
        needing(
            None,
            Extra::SLOW.tests(tests![busy_host::a_command_is_dead_before_the_next_holder_beside_6000_processes]),
            [],
        ),
        needing(Some(REDIS), on_redis, []),
        needing(
            Some(REDIS),
            Extra::SLOW.tests(tests![
                redis::processes_that_count_under_a_lock_come_out_right,
                redlock::the_count_comes_out_right_while_one_server_after_the_other_dies,
            ]),
            [],
        ),
        needing(
            Some(REDIS),
            Extra::TOPOLOGIES.tests(tests![sentinel::a_command_survives_a_failover_with_the_ttl_that_doctor_advises]),
            [],
        ),
        needing(
            Some(ETCD),
            tests![
                etcd::the_doctor_says_what_an_old_version_means,
                etcd::the_doctor_notes_the_risk_of_a_paused_leader_on_every_version
            ],
            [],
        ),
        needing(Some(ZOOKEEPER), tests![zookeeper::the_doctor_says_what_a_short_session_means], []),
        needing(Some(KUBE_APISERVER), tests![kubernetes::lockctl_works_from_a_kubeconfig_and_migrates], []),
        needing(Some(MARIADB), tests![mysql::lockctl_works_with_the_printed_schema_and_migrates], []),
        needing(None, tests![mysql::the_connection_strings_of_other_drivers_get_the_right_spelling], []),
        needing(Some(MINIO), tests![s3::lockctl_shows_holders_and_permits_and_migrates], []),
        needing(Some(MINIO), tests![nested::a_nested_run_stays_with_its_s3_endpoint], []),
        needing(Postgres.program(), tests![nested::a_nested_run_keeps_the_tls_settings_of_postgres], []),
        on_each!(File, Redis, Redlock, Etcd, ZooKeeper, Postgres => operator::holders_permits_and_waiters_are_shown),
        on_three_servers!(Etcd),
        on_three_servers!(ZooKeeper),
    ]
    .concat()
}
