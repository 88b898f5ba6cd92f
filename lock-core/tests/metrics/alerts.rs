//! Runs a scenario, scrapes its metrics, and lets promtool evaluate the shipped alert rules on them.
use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use lock_core::{ErrorKind, LockClient, Op, TestLocks};
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::json;
use tokio::time::sleep;

use crate::scrape::Scrape;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/prometheus/lock-alerts.yml");
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);

/// Asserts that exactly the `expected` alerts fire at some time in the first `minutes` of the scenario.
async fn assert_fires(expected: &[&str], minutes: u32, scenario: impl AsyncFnOnce(TestLocks, LockClient)) {
    let recorder = PrometheusBuilder::new().set_buckets(&[1.0]).unwrap().build_recorder();
    let service = TestLocks::new();
    let locks = metrics::with_local_recorder(&recorder, || service.client());
    let mut series = BTreeMap::<String, String>::new();
    let scraper = async {
        for _ in 0..=minutes * 4 {
            let Scrape(samples) = Scrape::parse(&recorder.handle().render());
            for (name, value) in samples {
                *series.entry(name).or_default() += &format!("{value} ");
            }
            sleep(SCRAPE_INTERVAL).await;
        }
    };
    // The scrapes continue after the scenario has ended.
    let run_scenario = async {
        scenario(service, locks).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        () = scraper => {}
        () = run_scenario => {}
    }

    let fired = format!("group by (alertname) (max_over_time(ALERTS{{alertstate='firing'}}[{minutes}m]))");
    let samples = expected.iter().map(|alert| json!({ "labels": format!("{{alertname='{alert}'}}"), "value": 1 }));
    let inputs = series.iter().map(|(series, values)| json!({ "series": series, "values": values.trim() }));
    let test = json!({ "rule_files": [RULES], "evaluation_interval": "15s", "tests": [{
        "interval": "15s",
        "input_series": Vec::from_iter(inputs),
        "promql_expr_test": [
            { "expr": fired, "eval_time": format!("{minutes}m"), "exp_samples": Vec::from_iter(samples) },
        ],
    }] });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, test.to_string()).unwrap();
    let output = Command::new("promtool").args(["test", "rules"]).arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[tokio::test(start_paused = true)]
#[ignore = "run scripts/test --full alerts"]
async fn healthy_contention_fires_nothing() {
    assert_fires(&[], 30, async |service, locks| {
        let _other = service.hold_elsewhere("busy").await;
        tokio::spawn(locks.lock("busy").acquire());
        for worker in 0..20 {
            let lock = locks.lock(if worker < 10 { "a" } else { "busy" }).wait(SECOND * worker * 10);
            tokio::spawn(async move {
                loop {
                    let _ = lock.run(|_| sleep(SECOND * 45)).await;
                    sleep(SECOND).await;
                }
            });
        }
        sleep(MINUTE * 20).await;
        locks.close(SECOND).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "run scripts/test --full alerts"]
async fn an_outage_fires_for_a_waiter_without_a_timeout() {
    assert_fires(&["LockAcquisitionsFailing"], 4, async |service, locks| {
        service.hang(Op::TryAcquire);
        let _guard = locks.lock("a").await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "run scripts/test --full alerts"]
async fn a_denied_acquisition_fires() {
    assert_fires(&["LockAcquisitionsFailing"], 4, async |service, locks| {
        service.fail_next(Op::TryAcquire, ErrorKind::Denied);
        locks.lock("a").await.unwrap_err();
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "run scripts/test --full alerts"]
async fn failing_extensions_fire_before_the_lock_is_lost() {
    assert_fires(&["LockExtensionsFailing"], 5, async |service, locks| {
        service.hang(Op::Extend);
        locks.lock("a").ttl(MINUTE * 10).await.unwrap().lost().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "run scripts/test --full alerts"]
async fn the_first_loss_fires() {
    assert_fires(&["LockLost"], 2, async |service, locks| {
        locks.lock("a").run(|_| service.evict("a")).await.unwrap_err();
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "run scripts/test --full alerts"]
async fn a_long_hold_fires() {
    assert_fires(&["LockHeldTooLong"], 62, async |_, locks| {
        locks.lock("a").await.unwrap().lost().await;
    })
    .await;
}
