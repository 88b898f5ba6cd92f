//! Tickets on real services. Each step of a pipeline is a separate lockctl process.
mod mistakes;
pub(crate) mod pipeline;
mod steps;

use std::time::Duration;

use lock_lab::{REDIS, tests};
use lock_matrix::Kind::{self, File, Postgres, Redis, ZooKeeper};
use lock_matrix::{GenericTest, Tests};

/// The backends that do not declare `can_detach`.
pub(crate) const WITHOUT_TICKETS: &[Kind] = &[File, ZooKeeper];

pub(crate) fn register(tests: &mut Tests) {
    for (round_trip, in_ci) in [(Duration::ZERO, &[Redis][..]), (Duration::from_millis(70), &[])] {
        let select = |test: &mut GenericTest| {
            // A cluster would redirect its clients past the relays.
            if round_trip.is_zero() {
                test.and_cluster();
            }
            test.except(WITHOUT_TICKETS, "it has no tickets").in_ci(in_ci);
        };
        select(tests.on_each_with(steps::three_steps_outlast_the_gap, round_trip));
        select(tests.on_each_with(steps::steps_that_start_together_run_in_turn, round_trip));
        select(tests.on_each_with(steps::a_killed_or_paused_step_ends_before_the_next_one, round_trip));
        select(tests.on_each_with(steps::a_release_waits_for_a_running_step, round_trip));
        select(tests.on_each_with(steps::a_force_release_stops_a_running_step, round_trip));
        select(tests.on_each_with(steps::a_killed_pipeline_blocks_others_only_for_the_gap, round_trip));
        select(tests.on_each_with(mistakes::a_stale_empty_or_foreign_ticket_changes_nothing, round_trip));
    }
    tests.on_each(steps::many_pipelines_work_with_default_settings).except(WITHOUT_TICKETS, "it has no tickets");
    tests
        .on_each(steps::a_ticket_works_with_a_namespace_and_an_offset)
        .except(WITHOUT_TICKETS, "it has no tickets")
        .in_ci(&[Postgres]);
    tests.on_each(mistakes::a_backend_without_tickets_refuses_before_it_waits).only(WITHOUT_TICKETS).in_ci(&[File]);
    tests.add(None, tests![mistakes::excluded_setups_are_refused_before_connecting]);
    tests.add(
        Some(REDIS),
        tests![
            mistakes::a_ticket_that_cannot_be_printed_is_released,
            mistakes::a_nested_use_of_a_ticket_does_not_deadlock,
            mistakes::a_failed_or_interrupted_step_keeps_the_lock,
            mistakes::an_interrupted_acquire_leaves_the_queue,
        ],
    );
}
