//! A service that acquires one lock for each order.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use lock_core::LockClient;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const WAIT: Duration = Duration::from_secs(10);
const HOLD: Duration = Duration::from_millis(20);

pub(crate) struct Orders {
    pub(crate) client: LockClient,
    arrived: AtomicU64,
    /// The orders whose locks were acquired and released without an error.
    served: AtomicU64,
    failed: AtomicU64,
}

impl Orders {
    pub(crate) fn new(client: LockClient) -> Arc<Self> {
        Arc::new(Self { client, arrived: 0.into(), served: 0.into(), failed: 0.into() })
    }

    /// Starts `count` tasks that each serve one order after another, until the returned set is dropped.
    pub(crate) fn start_workers(self: &Arc<Self>, count: u32) -> JoinSet<()> {
        let mut workers = JoinSet::new();
        for worker in 0..count {
            let orders = Arc::clone(self);
            workers.spawn(async move {
                // Spread the workers' starts over one second.
                sleep(Duration::from_secs(1) * worker / count).await;
                loop {
                    // Serve the order on a separate task, so that it completes even if the worker is aborted.
                    tokio::spawn(Arc::clone(&orders).serve()).await.unwrap();
                }
            });
        }
        workers
    }

    /// Starts `rate` orders per second, no matter how many are still pending, until the returned set is dropped.
    pub(crate) fn start_arrivals(self: &Arc<Self>, rate: f64) -> JoinSet<()> {
        let orders = Arc::clone(self);
        JoinSet::from_iter([async move {
            let started = Instant::now();
            for number in 0..u32::MAX {
                while f64::from(number) > started.elapsed().as_secs_f64() * rate {
                    sleep(Duration::from_millis(1)).await;
                }
                tokio::spawn(Arc::clone(&orders).serve());
            }
        }])
    }

    /// Measures for `seconds` seconds, and returns the rate of served orders in each second.
    pub(crate) async fn throughput(&self, seconds: usize) -> Vec<f64> {
        let mut rates = Vec::new();
        for _ in 0..seconds {
            let started = Instant::now();
            let before = self.served.load(Relaxed);
            sleep(Duration::from_secs(1)).await;
            rates.push((self.served.load(Relaxed) - before) as f64 / started.elapsed().as_secs_f64());
        }
        rates
    }

    pub(crate) async fn wait_until_idle(&self) {
        while self.served.load(Relaxed) + self.failed.load(Relaxed) < self.arrived.load(Relaxed) {
            sleep(HOLD).await;
        }
    }

    async fn serve(self: Arc<Self>) {
        let number = self.arrived.fetch_add(1, Relaxed);
        let lock = self.client.lock(format!("orders/{number}")).wait(WAIT);
        let hold_and_release = async {
            let guard = lock.await?;
            sleep(HOLD).await;
            guard.finish().await
        };
        let result = hold_and_release.await;
        let counter = if result.is_ok() { &self.served } else { &self.failed };
        counter.fetch_add(1, Relaxed);
    }
}
