//! The harness around a real server, and around programs that fail as servers do.
//!
//! Some tests need a process that starts servers and then exits. They run this binary again with a role in its
//! environment, which it performs instead of running tests.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod ending;
mod failing;
mod running;
mod support;

use std::env;
use std::process::ExitCode;

use lock_lab::{REDIS, run_tests, tests};

use crate::support::{ROLE, runtime};

fn main() -> ExitCode {
    if let Ok(role) = env::var(ROLE) {
        runtime().block_on(ending::run_role(&role));
        return ExitCode::SUCCESS;
    }
    let tests = tests![
        running::a_started_server_responds_and_has_its_own_directory,
        running::a_stopped_server_accepts_and_responds_once_it_is_continued,
        running::a_stopped_server_can_be_killed,
        running::a_killed_server_comes_back_with_its_data,
        running::a_server_that_still_loads_its_data_is_not_ready,
        running::a_killed_server_comes_back_without_its_data,
        running::a_server_without_persistence_comes_back_empty,
        running::a_running_server_is_restarted,
        running::the_files_of_a_setup_are_there_at_each_start,
        running::servers_that_know_each_other_are_started_together,
        running::none_of_several_is_waited_for_when_one_has_ended,
        running::a_server_behind_a_relay_responds,
        running::a_server_that_was_not_given_a_clock_is_known_to_ignore_it,
        failing::a_port_that_is_in_use_is_replaced_by_another,
        failing::a_port_that_was_taken_while_the_server_was_down_is_an_error,
        failing::the_port_of_a_server_that_is_down_is_not_given_away,
        failing::a_missing_program_is_an_error_that_names_its_package,
        failing::a_server_that_ends_at_once_is_an_error_that_shows_what_it_said,
        failing::a_server_that_is_never_ready_is_an_error_that_shows_what_it_said,
        failing::a_server_that_has_ended_can_be_neither_stopped_nor_continued,
        ending::a_server_outlives_the_thread_that_started_it,
        ending::no_server_outlives_its_process_however_that_ends,
        ending::nothing_is_left_of_what_was_dropped,
    ];
    run_tests(REDIS, tests)
}
