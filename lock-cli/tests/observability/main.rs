//! Metrics and logs during real outages, `--metrics-file`, and releases at the end of `main`.
//!
//! This is a separate program, because its tests search the output of the global subscriber.
#![cfg(test)]

#[path = "../../../lock-core/tests/logs/captured.rs"]
mod captured;
#[path = "../../../lock-core/tests/metrics/scrape.rs"]
mod scrape;
#[path = "../support/mod.rs"]
mod support;

mod exit;
mod logs;
mod metrics_file;
mod observer;
mod outage;

use std::process::ExitCode;

use lock_lab::{REDIS, tests};
use lock_matrix::Kind::{self, Kubernetes, MySql, Redis, Redlock, S3};
use lock_matrix::Tests;

fn main() -> ExitCode {
    if let Ok(scenario) = std::env::var(exit::SCENARIO) {
        return exit::child(&scenario);
    }
    tracing::subscriber::set_global_default(logs::LOG.subscriber()).unwrap();
    let local = tests![
        metrics_file::a_bad_path_is_reported_and_destroys_nothing,
        metrics_file::counters_continue_over_runs,
        metrics_file::permits_and_sets_have_their_series,
        metrics_file::the_file_is_updated_atomically_while_the_command_runs,
    ];
    let on_redis = tests![
        exit::a_held_lock_stays_and_an_outage_does_not_prevent_the_exit,
        observer::follow_reports_an_outage_and_the_recovery,
        logs::keeping_an_earlier_authority_is_logged,
        logs::redlock_logs_a_server_that_is_down,
        metrics_file::a_command_that_an_outage_ends_counts_as_one_loss,
        metrics_file::an_unreachable_service_counts_as_a_failed_acquisition,
    ];
    let mut tests = Tests::default();
    tests.add(None, local);
    tests.add(Some(REDIS), on_redis);
    tests.on_each(exit::a_guard_dropped_at_the_end_of_main_is_released).in_ci(Kind::FAST);
    tests
        .on_each(observer::the_backend_announces_a_new_holder)
        .except(&[MySql, S3], "observers poll")
        .in_ci(Kind::FAST);
    tests.on_servers(outage::scraped_metrics_match_the_history).in_ci(Kind::FAST);
    tests.on_servers(logs::a_reconnect_is_logged).in_ci(Kind::FAST);
    tests
        .on_servers(logs::a_failover_is_logged)
        .except(&[Redis, Redlock, Kubernetes, S3], "its URL has no alternative servers")
        .in_ci(Kind::FAST);
    tests.run()
}
