//! `run --once-per`, on hosts whose wall clocks the test sets.
use std::fs;
use std::time::UNIX_EPOCH;

use futures_util::future::join_all;
use lock_core::Clock;
use lock_lab::WallClocks;
use rustix::process::Signal;
use serde_json::json;
use tokio::process::Command;

use crate::support::{Done, Locks, Output, WITHOUT_NAMESPACE, done, finished, pid, send};

/// 2030-01-01T00:00:00Z.
const MIDNIGHT: i64 = 1_893_456_000;
const HOUR: i64 = 3600;

struct Hosts {
    locks: Locks,
    clocks: WallClocks,
}

impl Hosts {
    fn new() -> Self {
        Self { locks: Locks::new(), clocks: WallClocks::new(5).unwrap() }
    }

    /// Returns a run, hourly by default, on a host whose clock shows `seconds` after midnight.
    fn job_at(&self, host: usize, seconds: i64, options: &[&str], script: &str) -> Command {
        let now = Clock::wall().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
        self.clocks.set_offset(host, MIDNIGHT + seconds - now).unwrap();
        let period: &[_] = if options.contains(&"--once-per") { &[] } else { &["--once-per", "1h"] };
        let mut command = self.locks.run("job", &[period, options].concat(), script);
        command.envs(self.clocks.variables(host));
        command
    }

    async fn run_at(&self, seconds: i64, options: &[&str], script: &str) -> Done {
        done(&mut self.job_at(0, seconds, options, script)).await
    }

    async fn output(&self, args: &[&str]) -> String {
        let done = done(&mut self.locks.lockctl(args)).await;
        assert_eq!(done.status, Some(0), "{done:?}");
        assert!(done.stderr.lines().all(|line| line.starts_with(WITHOUT_NAMESPACE)), "{done:?}");
        done.stdout
    }
}

#[track_caller]
fn assert_outcome(done: &Done, status: i32, stdout: &str) {
    assert_eq!((done.status, &*done.stdout, &*done.stderr), (Some(status), stdout, ""));
}

#[tokio::test]
async fn five_hosts_with_skewed_clocks_run_twenty_periods_once_each() {
    let hosts = Hosts::new();
    for period in 0..20 {
        let mut jobs = [(0, -8), (1, -3), (2, 0), (3, 3), (4, 8)]
            .map(|(host, skew)| hosts.job_at(host, period * HOUR + skew, &[], "echo $LOCK_PERIOD"));
        let runs = join_all(jobs.iter_mut().map(done)).await;
        assert!(runs.iter().all(|run| run.status == Some(0) && run.stderr.is_empty()), "{runs:?}");
        let output = String::from_iter(runs.into_iter().map(|run| run.stdout));
        assert_eq!(output, format!("{}\n", MIDNIGHT + period * HOUR));
    }
}

#[tokio::test]
async fn a_daily_job_beside_an_hourly_one_warns_until_it_has_a_name() {
    let hosts = Hosts::new();
    let named = ["--once-per", "1d", "--job", "full"];
    for day in [0, 24 * HOUR] {
        assert_outcome(&hosts.run_at(day + 3 * HOUR, &[], "echo ran").await, 0, "ran\n");
        let skipped = hosts.run_at(day + 3 * HOUR + 60, &["--once-per", "1d"], "echo ran").await;
        assert_eq!((skipped.status, &*skipped.stdout), (Some(0), ""));
        assert!(skipped.stderr.contains("T03:00:00Z, is not a period of 1day"), "{skipped:?}");
        for stdout in ["ran\n", ""] {
            assert_outcome(&hosts.run_at(day + 3 * HOUR + 60, &named, "echo ran").await, 0, stdout);
        }
    }
    let shown = hosts.locks.json(&["inspect", "job", "--job", "full", "--last-period", "--json"]).await;
    assert_eq!(shown, json!({ "name": "job", "job": "full", "last_period": "2030-01-02T00:00:00Z" }));
    assert!(hosts.output(&["reset", "job", "--job", "full"]).await.starts_with("job \"full\" of \"job\" was reset"));
    assert!(hosts.output(&["inspect", "job", "--job", "full"]).await.ends_with("has no recorded period\n"));
    assert!(hosts.output(&["inspect", "job"]).await.ends_with("2030-01-02T03:00:00Z\n"));
}

#[tokio::test]
async fn a_changed_period_applies_from_its_next_start() {
    let hosts = Hosts::new();
    let daily = ["--once-per", "1d"];
    assert_outcome(&hosts.run_at(3 * HOUR, &[], "echo ran").await, 0, "ran\n");
    let skipped = hosts.run_at(4 * HOUR, &daily, "echo ran").await;
    assert!(skipped.stdout.is_empty() && skipped.stderr.ends_with("again from 2030-01-02T00:00:00Z\n"), "{skipped:?}");
    assert_outcome(&hosts.run_at(28 * HOUR, &daily, "echo ran").await, 0, "ran\n");
    assert_outcome(&hosts.run_at(29 * HOUR, &[], "echo ran").await, 0, "ran\n");
}

#[tokio::test]
async fn a_failed_run_counts_unless_only_a_success_is_recorded() {
    let hosts = Hosts::new();
    assert_outcome(&hosts.run_at(0, &[], "exit 3").await, 3, "");
    assert_outcome(&hosts.run_at(60, &[], "echo ran").await, 0, "");
    assert_outcome(&hosts.run_at(60, &["-E", "9"], "echo ran").await, 9, "");
    for (script, status, stdout) in [("exit 3", 3, ""), ("echo ran", 0, "ran\n"), ("echo ran", 0, "")] {
        assert_outcome(&hosts.run_at(HOUR, &["--record-on-success"], script).await, status, stdout);
    }
}

#[tokio::test]
async fn a_killed_run_is_repeated_only_if_a_success_is_required() {
    for (options, stdout) in [(&[][..], ""), (&["--record-on-success"], "ran\n")] {
        let hosts = Hosts::new();
        let mut first = hosts.job_at(0, 0, options, "echo started; exec sleep 1000").spawn().unwrap();
        assert_eq!(Output::of(&mut first).line().await, "started");
        let second = hosts.job_at(1, 0, options, "echo ran").spawn().unwrap();
        send(Signal::KILL, pid(&first));
        assert_outcome(&finished(second).await, 0, stdout);
    }
}

#[tokio::test]
async fn a_held_lock_delays_the_run_or_skips_it() {
    let hosts = Hosts::new();
    let (holder, _) = hosts.locks.holder("job", &[]).await;
    for wait in ["-n", "-w0.1"] {
        assert_outcome(&hosts.run_at(0, &[wait], "echo ran").await, 0, "");
    }
    let waiter = hosts.job_at(0, 0, &[], "echo ran").spawn().unwrap();
    send(Signal::KILL, pid(&holder));
    assert_outcome(&finished(waiter).await, 0, "ran\n");
}

#[tokio::test]
async fn a_period_in_the_future_is_shown_refused_and_reset() {
    let hosts = Hosts::new();
    assert_outcome(&hosts.run_at(24 * HOUR, &[], "true").await, 0, "");
    let shown = "\"job\" is free\n\"job\" last ran for the period from 2030-01-02T00:00:00Z\n";
    assert_eq!(hosts.output(&["inspect", "job"]).await, shown);
    assert!(hosts.locks.inspect("job").await.is_null());
    let last_period = async || hosts.locks.json(&["inspect", "job", "--last-period", "--json"]).await;
    assert_eq!(last_period().await, json!({ "name": "job", "last_period": "2030-01-02T00:00:00Z" }));

    let refused = hosts.run_at(0, &[], "echo ran").await;
    assert_eq!((refused.status, &*refused.stdout), (Some(78), ""));
    assert!(refused.stderr.contains("2030-01-02T00:00:00Z") && refused.stderr.contains("lockctl reset"), "{refused:?}");
    assert!(hosts.output(&["reset", "job"]).await.contains("2030-01-02T00:00:00Z"));
    assert_eq!(hosts.output(&["reset", "job"]).await, "\"job\" had no recorded period\n");
    assert_eq!(hosts.output(&["inspect", "job"]).await, "\"job\" is free\n");
    assert_eq!(last_period().await, json!({ "name": "job", "last_period": null }));
    assert_outcome(&hosts.run_at(0, &[], "echo ran").await, 0, "ran\n");
}

#[tokio::test]
async fn an_invalid_record_is_an_error_until_it_is_reset() {
    for value in ["9999999999999999", "0999999999999999"] {
        let hosts = Hosts::new();
        assert_outcome(&hosts.run_at(0, &[], "true").await, 0, "");
        fs::write(hosts.locks.path("locks/.watermarks/job").join(value), "").unwrap();
        let refused = hosts.run_at(HOUR, &[], "echo ran").await;
        assert!(refused.status == Some(77) && refused.stderr.contains("lockctl reset"), "{refused:?}");
        assert_eq!(hosts.output(&["inspect", "job"]).await, "\"job\" is free\n");
        let inspected = done(&mut hosts.locks.lockctl(&["inspect", "job", "--last-period"])).await;
        assert!(inspected.status == Some(77) && inspected.stderr.contains("lockctl reset"), "{inspected:?}");
        hosts.output(&["reset", "job"]).await;
        assert_outcome(&hosts.run_at(HOUR, &[], "echo ran").await, 0, "ran\n");
    }
}

#[tokio::test]
async fn an_invalid_period_is_refused() {
    for period in ["0", "500ms", "1month"] {
        let refused = done(&mut Locks::new().run("job", &["--once-per", period], "echo ran")).await;
        assert!(refused.status == Some(78) && refused.stderr.contains("invalid period"), "{refused:?}");
    }
}

#[cfg(feature = "redis")]
#[tokio::test]
async fn the_wait_for_the_service_ends_with_the_period() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let locks = Locks::at(format!("redis://{}?connect_timeout=100ms&op_timeout=100ms", silent.local_addr().unwrap()));
    let failed = done(&mut locks.run("job", &["--once-per", "1s", "--wait", "1h"], "echo ran")).await;
    assert_eq!((failed.status, &*failed.stdout), (Some(69), ""), "{failed:?}");
}
