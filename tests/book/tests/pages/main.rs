//! What the book promises about itself: it can be built, no link leads nowhere, and its code runs.
//!
//! With a variable in its environment, this program is lockctl or lock-compare, which the shell scripts on the pages call.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod book;
mod jobs;
mod late_writes;
mod network_backend;
mod other_tools;
mod quotes;
mod scripts;
mod services;
mod terminal;

use std::process::ExitCode;

use lock_lab::{ETCD, Extra, Program, REDIS, Test, ZOOKEEPER, run_tests_with, tests};

use crate::terminal::ACTS_AS;

fn main() -> ExitCode {
    match std::env::var(ACTS_AS).as_deref() {
        Ok("lockctl") => return lock_cli::main_with(lock_config::Schemes::builtin()),
        Ok("lock-compare") => return lock_compare::main(),
        _ => {}
    }
    let needing =
        |program: Option<Program>, tests: Vec<(&'static str, Test)>| tests.into_iter().map(move |test| (program, test));
    let of_no_service = tests![
        book::every_link_leads_somewhere,
        book::every_piece_of_code_is_run,
        jobs::the_line_for_cron_runs,
        jobs::the_command_of_the_unit_runs,
        jobs::the_command_of_the_kubernetes_job_runs,
        late_writes::sql::a_database_refuses_late_writes,
        late_writes::file::a_file_refuses_late_writes,
        late_writes::object_store::an_object_refuses_late_writes,
        other_tools::every_tool_on_the_pages_has_a_test,
        other_tools::flock_and_lockctl_do_not_exclude_each_other_unless_both_are_taken,
        quotes::what_is_quoted_is_in_a_file_of_this_project,
        quotes::the_backend_for_sqlite_has_at_most_150_lines,
        scripts::the_scripts_run,
        scripts::the_commands_of_the_comparison_run,
        scripts::locks_that_are_held_for_too_long_are_found,
        scripts::fencing_tokens_go_on_rising_after_a_move,
        scripts::a_lock_is_taken_away_from_the_holder_that_was_seen,
        services::the_page_says_what_the_backends_promise,
    ];
    let of_redis = tests![
        late_writes::redis::a_hash_refuses_late_writes,
        network_backend::an_extension_whose_answer_was_lost_can_be_repeated,
        other_tools::clients_that_set_a_key_exclude_and_are_excluded,
    ];
    let of_etcd = tests![late_writes::etcd::keys_refuse_late_writes, other_tools::etcdctl_excludes_and_is_excluded];
    let of_zookeeper = tests![late_writes::zookeeper::a_node_refuses_late_writes,];
    let interop = Extra::INTEROP.tests(tests![
        other_tools::consul_and_lockctl_exclude_each_other_where_both_are_taken,
        other_tools::curator_excludes_and_is_excluded,
        other_tools::kazoo_excludes_and_is_excluded,
        other_tools::redis_py_excludes_and_is_excluded,
    ]);
    run_tests_with(
        needing(None, of_no_service.into())
            .chain(needing(Some(REDIS), of_redis.into()))
            .chain(needing(Some(ETCD), of_etcd.into()))
            .chain(needing(Some(ZOOKEEPER), of_zookeeper.into()))
            .chain(needing(None, interop.collect())),
    )
}
