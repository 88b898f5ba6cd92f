//! The takeover delay on real services.
mod commands;
mod faults;
pub(crate) mod leaving;
mod load;

use std::time::Duration;

use lock_config::LockConfig;
use lock_core::LockClient;
use lock_lab::{REDIS, tests};
use lock_matrix::Kind::{Etcd, File, Kubernetes, MySql, Postgres, Redis, Redlock, S3};
use lock_matrix::Tests;
use serde_json::Value;

use self::faults::Fault;
use self::leaving::Ending;

pub(crate) fn register(tests: &mut Tests) {
    let test = faults::two_holders_without_the_delay_and_one_with_it;
    let on_wall_clocks = [Redis, Redlock, Postgres, MySql, Kubernetes, S3];
    tests.on_each_with(test, Fault::ClockJump).only(&on_wall_clocks).in_ci(&[Redis]);
    tests.on_each_with(test, Fault::RevokedLease).only(&[Etcd]);
    tests.on_each_with(test, Fault::Eviction).only(&[Redis]);
    tests.on_each_with(test, Fault::ForceRelease).on_servers();
    tests.on_each(faults::a_lock_delay_covers_lost_marks).only(&[Redis]);
    tests.on_each(faults::a_mark_survives_a_rolling_restart).only(&[Redlock]);
    tests.on_each(commands::a_force_release_warns_only_of_a_holder_without_the_delay).only(&[MySql]);
    tests.on_servers(load::many_distant_locks_are_handed_over_and_taken_over);
    tests.on_each(commands::every_kind_of_job_runs_after_a_crash).and_cluster().in_ci(&[File]);
    tests.add(None, tests![commands::the_delay_reaches_nested_runs_and_other_urls, commands::mistakes_are_explained]);
    tests.add(
        Some(REDIS),
        tests![commands::doctor_needs_the_permission_for_marks, commands::the_conditions_on_clocks_are_stated],
    );
    tests.on_each(commands::a_migration_keeps_an_open_mark).only(&[Etcd]);
    tests.on_each(commands::a_migration_finds_an_open_mark_below_a_closed_one).on_servers().in_ci(&[Redis]);
    tests.on_each_with(leaving::no_step_leaves_a_lock_or_an_open_mark, Ending::Return).in_ci(&[Redis]);
    tests.on_each_with(leaving::no_step_leaves_a_lock_or_an_open_mark, Ending::Close).in_ci(&[Etcd]);
    tests.on_each(leaving::an_exit_during_the_delay_releases_the_lock).in_ci(&[Redis]);
    let round_trip = Duration::from_millis(200);
    tests.on_each_with(leaving::a_return_while_the_mark_is_opened_closes_it, round_trip).on_servers().in_ci(&[Redis]);
    tests.on_each_with(leaving::a_signal_while_the_mark_is_opened_closes_it, round_trip).on_servers().in_ci(&[Redis]);
    // The opening and the release together take longer than lockctl allows for its releases.
    tests.on_each_with(leaving::a_signal_while_the_mark_is_opened_closes_it, round_trip * 5).only(&[Redis]);
}

async fn connect(config: Value) -> LockClient {
    serde_json::from_value::<LockConfig>(config).unwrap().connect().await.unwrap()
}
