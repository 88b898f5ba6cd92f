//! Compares the metrics that are scraped over HTTP with what the callers saw.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::{ErrorKind, Lock, LockGuard, LossReason};
use lock_lab::{Port, Relay, USUAL_TTL};
use lock_matrix::{Deployment, Kind};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::logs::take_down;
use crate::scrape::Scrape;
use crate::support::{TEST_TIMEOUT, within};

const TTL: Duration = Duration::from_secs(6);

/// How often the callers saw each metric's event, by the value of its label.
#[derive(Default)]
struct History {
    counts: BTreeMap<(&'static str, &'static str), f64>,
}

impl History {
    fn record(&mut self, metric: &'static str, label: &'static str) {
        *self.counts.entry((metric, label)).or_default() += 1.0;
    }

    /// Makes several concurrent attempts, and returns the guard if one has succeeded.
    async fn contend(&mut self, lock: &Lock) -> Option<LockGuard> {
        let mut guard = None;
        for result in JoinSet::from_iter((0..4).map(|_| lock.try_acquire())).join_all().await {
            let outcome = match result {
                Ok(None) => "contended",
                Ok(granted) => {
                    assert!(guard.is_none());
                    guard = granted;
                    "acquired"
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => "unavailable",
                Err(error) => panic!("{error}"),
            };
            self.record("lock_acquisitions_total", outcome);
        }
        guard
    }

    async fn acquire(&mut self, lock: &Lock) -> LockGuard {
        within(TEST_TIMEOUT, async {
            loop {
                if let Some(guard) = self.contend(lock).await {
                    return guard;
                }
            }
        })
        .await
    }

    /// `held` and `waiters` are the expected values of the gauges.
    async fn assert_matches(&self, address: SocketAddr, held: f64, waiters: f64) -> Scrape {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut response = String::new();
        within(TEST_TIMEOUT, stream.read_to_string(&mut response)).await.unwrap();
        let (_headers, body) = response.split_once("\r\n\r\n").unwrap();
        let scraped = Scrape::parse(body);
        for metric in ["lock_acquisitions_total", "lock_losses_total"] {
            let recorded = self.counts.iter().filter(|((name, _), _)| *name == metric);
            assert_eq!(scraped.get(metric, ""), recorded.map(|(_, count)| count).sum::<f64>(), "{metric}");
        }
        for ((metric, label), count) in &self.counts {
            assert_eq!(scraped.get(metric, label), *count, "{metric} {label}");
        }
        assert_eq!(scraped.get("lock_wait_duration_seconds_count", ""), scraped.get("lock_acquisitions_total", ""));
        let acquired = scraped.get("lock_acquisitions_total", "acquired");
        assert_eq!(scraped.get("lock_hold_duration_seconds_count", ""), acquired - held);
        assert_eq!([scraped.get("lock_held", ""), scraped.get("lock_waiters", "")], [held, waiters]);
        scraped
    }
}

pub(crate) async fn scraped_metrics_match_the_history(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let port = Port::reserve().unwrap();
    let (recorder, exporter) = PrometheusBuilder::new().with_http_listener(port.address()).build().unwrap();
    tokio::spawn(exporter);
    let builder = LockConfig::from(&service.url()).builder().unwrap().ttl(TTL);
    let locks = metrics::with_local_recorder(&recorder, || builder.build());
    let mut history = History::default();

    // The history has no automatic extensions, and one is due immediately after a slow grant.
    let short = locks.lock("short").ttl(USUAL_TTL).auto_extend(false);
    for _ in 0..5 {
        history.acquire(&short).await.finish().await.unwrap();
        history.record("lock_releases_total", "released");
    }
    let long = history.acquire(&locks.lock("long").auto_extend(false)).await;
    long.extend(long.ttl()).await.unwrap();
    history.record("lock_extensions_total", "extended");
    history.assert_matches(port.address(), 1.0, 0.0).await;

    service.each_relay(take_down);
    let waiter = tokio::spawn(locks.lock("waiting").auto_extend(false).acquire());
    long.extend(long.ttl()).await.unwrap_err();
    history.record("lock_extensions_total", "failed");
    assert!(history.contend(&locks.lock("short")).await.is_none());
    assert_eq!(within(TEST_TIMEOUT, long.lost()).await, LossReason::Expired);
    // This records the loss, if the client's thread has not done so yet.
    assert_eq!(long.finish().await.unwrap_err().kind(), ErrorKind::Lost);
    history.record("lock_losses_total", "expired");
    let during = history.assert_matches(port.address(), 0.0, 1.0).await;
    assert!(during.get("lock_acquisitions_total", "unavailable") >= 4.0);
    assert!(during.get("lock_backend_errors_total", "acquire") >= 4.0);

    service.each_relay(Relay::heal);
    let guard = within(TEST_TIMEOUT, waiter).await.unwrap().unwrap();
    history.record("lock_acquisitions_total", "acquired");
    guard.finish().await.unwrap();
    history.record("lock_releases_total", "released");
    let after = history.assert_matches(port.address(), 0.0, 0.0).await;
    assert_eq!(after.get("lock_oldest_held_age_seconds", ""), 0.0);
}
