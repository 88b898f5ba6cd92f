//! Tests of the manual: its links resolve, its code runs, and its reference tables are complete.
//!
//! If `ACTS_AS` is set, this program acts as lockctl or lock-compare, which the shell scripts on the pages call.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod book;
mod cleanup;
mod fencing;
mod guarantees;
mod job_steps;
mod jobs;
mod kubernetes;
mod links;
mod markdown;
mod other_tools;
mod programs;
mod quotes;
mod reference;
mod s3;
mod scripts;
mod secured;
mod structure;
mod terminal;
mod tickets;
mod upgrade;

use std::process::ExitCode;

use lock_lab::{ETCD, Extra, KUBE_APISERVER, MARIADB, MINIO, POSTGRES, REDIS, ZOOKEEPER, tests};
use lock_matrix::{Kind, Tests};

use crate::terminal::{ACTS_AS, AWS_CLI};

fn main() -> ExitCode {
    match std::env::var(ACTS_AS).as_deref() {
        Ok("lockctl") => return lock_cli::main_with(lock_config::Schemes::builtin()),
        Ok("lock-compare") => return lock_compare::main(),
        _ => {}
    }
    let of_no_service = tests![
        links::every_link_has_a_target,
        links::every_page_is_in_the_summary,
        book::every_piece_of_code_is_run,
        guarantees::the_table_of_faults_is_the_one_that_lockctl_prints,
        guarantees::a_setup_meets_the_requirement_of_each_fault_that_is_marked_safe,
        guarantees::tokens_order_and_waits_are_the_declared_ones,
        guarantees::each_backends_page_states_its_declared_assumption,
        jobs::the_line_for_cron_runs,
        jobs::the_systemd_unit_runs_a_short_job_on_one_host_only,
        jobs::systemd_accepts_the_units,
        jobs::the_command_of_the_kubernetes_job_runs,
        fencing::sql::a_database_refuses_late_writes,
        fencing::sql::a_database_accepts_concurrent_readers_and_rejects_stale_holders,
        fencing::sql::the_statement_and_the_crate_reject_each_others_stale_holders,
        other_tools::contention_exits_with_75_where_flock_exits_with_1,
        other_tools::flock_and_lockctl_do_not_exclude_each_other_unless_both_are_taken,
        programs::recipes_use_a_real_client,
        quotes::the_first_example_is_the_tested_handler,
        quotes::what_is_quoted_is_in_a_file_of_this_project,
        reference::every_scheme_and_url_option_is_on_its_backends_page,
        reference::every_configuration_field_is_documented_and_in_the_example,
        reference::every_requirement_is_documented,
        reference::every_cargo_feature_is_documented,
        reference::every_error_kind_and_loss_reason_is_documented,
        reference::every_exit_status_is_documented,
        reference::every_message_in_troubleshooting_is_in_the_source,
        scripts::the_scripts_run,
        scripts::the_install_commands_are_those_of_the_readme,
        scripts::the_commands_of_the_comparison_run,
        scripts::locks_that_are_held_for_too_long_are_found,
        scripts::the_steps_of_a_migration_run,
        scripts::fencing_tokens_go_on_rising_after_a_move,
        scripts::a_force_release_applies_to_the_holder_that_was_seen,
        structure::every_page_is_in_the_folder_of_its_part,
        structure::every_backends_page_has_the_same_sections,
        structure::only_the_compatibility_pages_name_older_releases_or_link_to_upgrades,
    ];
    let of_redis = tests![
        fencing::redis::a_hash_refuses_late_writes,
        other_tools::clients_that_set_a_key_exclude_and_are_excluded,
        scripts::the_steps_of_the_conformance_workflow_run,
        scripts::the_three_uses_in_the_readme_run,
        tickets::two_runs_of_the_workflow_do_not_interleave,
        secured::the_redis_examples_work_with_tls_and_the_documented_acl,
        secured::the_cluster_example_works_with_the_documented_acls,
        secured::the_sentinel_example_works_with_the_documented_acls,
        secured::the_redlock_example_works_with_tls_and_the_documented_acl,
    ];
    let of_etcd = tests![
        other_tools::etcdctl_excludes_and_is_excluded,
        secured::the_etcd_example_works_with_tls_and_the_documented_role
    ];
    let of_zookeeper = tests![
        fencing::zookeeper::a_node_refuses_late_writes,
        secured::the_zookeeper_example_works_with_tls_and_the_documented_acl
    ];
    let of_postgres = tests![
        fencing::postgres::one_statement_fences_any_driver,
        secured::the_postgres_example_works_with_tls_and_the_printed_sql
    ];
    let interop = Extra::INTEROP.tests(tests![
        other_tools::consul_and_lockctl_exclude_each_other_where_both_are_taken,
        other_tools::curator_excludes_and_is_excluded,
        other_tools::kazoo_excludes_and_is_excluded,
        other_tools::redis_py_excludes_and_is_excluded,
    ]);
    let slow = Extra::SLOW.tests(tests![programs::each_program_works_with_the_dependencies_that_it_names]);
    let mut tests = Tests::default();
    tests.add(None, of_no_service);
    tests.add(Some(REDIS), of_redis);
    tests.add(Some(ETCD), of_etcd);
    tests.add(Some(ZOOKEEPER), of_zookeeper);
    tests.add(Some(POSTGRES), of_postgres);
    tests.add(Some(KUBE_APISERVER), tests![kubernetes::the_examples_work_with_the_documented_role]);
    tests.add(Some(MARIADB), tests![secured::the_printed_mysql_schema_is_enough_for_doctor]);
    tests.add(Some(MINIO), tests![s3::two_runs_of_the_workflow_do_not_overlap]);
    tests.add(Some(tickets::ACTIONLINT), tests![tickets::actionlint_accepts_the_workflow]);
    tests.add(Some(REDIS), slow);
    tests.add(None, interop);
    tests.add(Some(AWS_CLI), Extra::S3.tests(tests![cleanup::old_objects_are_removed_from_s3]));
    tests
        .on_each(cleanup::only_leftovers_are_removed)
        .only(&[Kind::File, Kind::Etcd, Kind::ZooKeeper, Kind::MySql, Kind::Kubernetes])
        .in_ci(&[Kind::File]);
    tests.on_each(cleanup::no_name_remains_for_long).only(&[Kind::Redis, Kind::Redlock, Kind::Postgres]).and_cluster();
    tests.on_each(job_steps::the_lock_is_held_from_the_first_step_to_the_last).in_ci(&[Kind::File, Kind::Redis]);
    tests.on_each(upgrade::no_writer_comes_between_an_upgrade_and_a_downgrade).in_ci(&[Kind::File, Kind::Redis]);
    tests.run()
}
