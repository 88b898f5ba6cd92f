//! `lockctl migrate` on real services.

mod commands;
mod counter;
mod rollout;
pub(crate) mod worker;

use lock_lab::{Extra, REDIS, tests};

use crate::support::registry::{Tests, needing};

pub(crate) fn tests() -> Tests {
    let tests = tests![
        commands::a_switch_waits_for_holders_of_one_service,
        commands::the_printed_configurations_continue_the_tokens,
        commands::a_periodic_job_does_not_run_again_on_the_new_service,
        commands::a_password_is_printed_only_on_request,
        commands::an_outage_is_reported_and_leaves_no_lock,
        commands::a_nested_lockctl_uses_both_services,
        commands::a_wrong_configuration_is_explained,
    ];
    let rollouts = tests![rollout::without_faults, rollout::with_kills_and_pauses];
    needing(Some(REDIS), tests.into_iter().chain(Extra::MIGRATION.tests(rollouts)), [])
}
