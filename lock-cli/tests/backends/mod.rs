//! lockctl on each network backend, with holders and servers that are killed, paused and partitioned.
mod added_scheme;
mod busy_host;
mod etcd;
mod fairness;
mod foreign_data;
mod holders;
mod kubernetes;
mod mysql;
mod nested;
mod operator;
mod outage;
mod redis;
mod redlock;
mod round_trips;
mod sentinel;
mod zookeeper;

use lock_config::Schemes;
use lock_lab::{ETCD, Extra, KUBE_APISERVER, MARIADB, MINIO, POSTGRES, REDIS, ZOOKEEPER, tests};
use lock_matrix::Kind::{self, Etcd, MySql, Postgres, Redis, Redlock, ZooKeeper};
use lock_matrix::Tests;

/// Returns the schemes of this program when it acts as lockctl.
pub(crate) fn schemes() -> Schemes {
    outage::with_dead_services(Schemes::builtin().with("redlock", redlock::with_short_leases))
        .with_scheme(added_scheme::scheme())
}

pub(crate) fn register(tests: &mut Tests) {
    let local = tests![
        added_scheme::lockctl_uses_its_properties,
        mysql::other_connection_strings_get_the_right_spelling,
        outage::a_refused_request_leaves_nothing_to_report,
        outage::a_possible_effect_is_reported,
        outage::a_wait_for_a_free_lock_reports_the_obstacle,
    ];
    let on_redis = tests![
        redis::a_command_always_has_time_for_the_tolerated_outage,
        redis::tokens_rise_over_lost_data,
        redis::a_denied_release_names_its_cause,
        redis::each_trouble_has_its_status_and_no_output_has_the_password,
        redis::fencing_tokens_go_on_rising_when_locks_move_to_another_service_and_back,
        redis::the_doctor_says_what_is_wrong_with_a_server_and_what_it_means,
        redis::doctor_notes_a_missing_permission_for_watermarks,
        redis::a_lock_delay_fails_a_job_that_cannot_wait_and_delays_one_that_can,
        redis::doctor_does_not_start_the_lock_delay_of_a_spare,
        redis::clients_with_different_lock_delays_are_warned,
        redis::a_job_is_skipped_if_its_period_ends_while_it_connects,
        foreign_data::a_force_release_keeps_an_applications_key_unless_it_is_confirmed,
    ];
    let slow = tests![
        busy_host::a_command_is_dead_before_the_next_holder_beside_6000_processes,
        redis::processes_that_count_under_a_lock_come_out_right,
        redlock::the_count_comes_out_right_while_one_server_after_the_other_dies,
    ];
    let on_sentinel = tests![sentinel::a_command_survives_a_failover_with_the_ttl_that_doctor_advises];
    let on_etcd = tests![
        etcd::the_doctor_says_what_an_old_version_means,
        etcd::the_doctor_notes_the_risk_of_a_paused_leader_on_every_version,
    ];
    tests.add(None, local);
    tests.add(Some(REDIS), on_redis);
    tests.add(Some(REDIS), Extra::MATRIX.tests(tests![redis::a_failed_conformance_run_names_a_missing_permission]));
    tests.add(Some(REDIS), Extra::SLOW.tests(slow));
    tests.add(Some(REDIS), Extra::TOPOLOGIES.tests(on_sentinel));
    tests.add(Some(ETCD), on_etcd);
    tests.add(Some(ZOOKEEPER), Extra::MATRIX.tests(tests![zookeeper::the_doctor_says_what_a_short_session_means]));
    tests.add(Some(KUBE_APISERVER), tests![kubernetes::lockctl_works_from_a_kubeconfig]);
    tests.add(
        Some(MARIADB),
        tests![mysql::lockctl_works_with_the_printed_schema, mysql::the_urls_of_other_drivers_reach_the_same_locks],
    );
    tests.add(Some(MINIO), tests![nested::a_nested_run_stays_with_its_s3_endpoint]);
    tests.add(Some(POSTGRES), tests![nested::a_nested_run_keeps_the_tls_settings_of_postgres]);
    tests.on_each(operator::holders_permits_and_waiters_are_shown).in_ci(Kind::FAST);
    tests.on_each(fairness::a_distant_reader_keeps_its_lock_among_near_ones);
    tests.on_each(fairness::near_readers_do_not_starve_a_distant_writer);
    tests
        .on_servers(fairness::no_wait_among_16_contenders_lasts_two_rounds)
        .except(&[Redlock], "a distant waiter can miss its turns");
    let direct = &[Redis, Postgres, Etcd];
    tests.on_servers(round_trips::a_new_name_is_acquired_in_one_round_trip).only(direct).in_ci(direct);
    let pipelining = &[Redis, Postgres];
    tests
        .on_servers(round_trips::the_next_task_acquires_before_the_release_has_a_response)
        .only(pipelining)
        .in_ci(pipelining);
    tests.on_each(round_trips::the_tasks_of_one_client_do_not_starve_another_client).in_ci(&[Redis, Postgres, MySql]);
    tests.on_each(holders::the_suite_runs_on_an_operators_servers).in_ci(&[Redis]);
    tests.on_each(holders::the_count_comes_out_right_even_if_holders_are_killed).in_ci(&[Redis]);
    tests.on_each(holders::the_command_of_a_stopped_holder_is_dead_before_the_next_one_runs).in_ci(&[Redis]);
    tests.on_servers(holders::the_command_of_a_holder_that_is_cut_off_is_dead_before_the_next_one_runs).in_ci(&[Redis]);
    tests
        .on_each(holders::the_count_comes_out_right_while_a_server_dies)
        .only(&[Etcd, ZooKeeper])
        .in_group(Extra::TOPOLOGIES);
}
