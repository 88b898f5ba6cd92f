//! Callers that disconnect and retry, while the servers are replaced.
//!
//! Every caller retries until it gets a success. One that may disconnect sends an idempotency key, since it cannot know
//! whether its first attempt was applied. The others send none, so an error after the commit makes them pay twice.
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use lock_lab::soon;
use lock_matrix::until;
use tokio::time::{Instant, sleep};

use crate::database::{Database, ORDERS};
use crate::instance::{Instance, Pattern, Payment};

const CALLERS: usize = 12;
const SERVERS: usize = 3;
const SLOW_COMMIT_MILLIS: i32 = 100;

/// What the callers and the rollout have done.
#[derive(Debug, Default)]
pub(crate) struct Events {
    pub(crate) disconnects: Cell<u32>,
    /// The retries that found their first attempt applied.
    pub(crate) applied_after_disconnect: Cell<u32>,
    pub(crate) failed_attempts: Cell<u32>,
    pub(crate) replaced_servers: Cell<u32>,
}

struct Traffic<'a> {
    database: &'a Database,
    instances: RefCell<VecDeque<Instance>>,
    requests: i32,
    started: Cell<i32>,
    events: Events,
}

fn count(counter: &Cell<u32>) {
    counter.set(counter.get() + 1);
}

/// Sends `requests` payments, and returns once all servers have exited.
pub(crate) async fn run(lock_url: &str, database: &Database, pattern: Pattern, requests: i32) -> Events {
    let start = || Instance::start(lock_url, &database.url, pattern);
    let instances = RefCell::new(join_all([(); SERVERS].map(|()| start())).await.into());
    let traffic = Traffic { database, instances, requests, started: Cell::new(0), events: Events::default() };
    let roll_out = async {
        for threshold in (0..requests).step_by((requests as usize / 8).min(200)).skip(1) {
            until(async || traffic.started.get() >= threshold).await;
            let new = start().await;
            traffic.instances.borrow_mut().push_back(new);
            let old = traffic.instances.borrow_mut().pop_front().unwrap();
            old.terminate().await;
            count(&traffic.events.replaced_servers);
        }
    };
    tokio::join!(join_all([(); CALLERS].map(|()| traffic.call())), roll_out);
    join_all(traffic.instances.into_inner().iter().map(Instance::terminate)).await;
    traffic.events
}

impl Traffic<'_> {
    async fn call(&self) {
        let mut latency = Duration::ZERO;
        while self.started.get() < self.requests {
            let request = self.started.replace(self.started.get() + 1);
            // Half of the callers may disconnect. A tenth of each half has a slow commit.
            let may_disconnect = request % 2 == 0;
            let commit_millis = if request % 20 < 2 { SLOW_COMMIT_MILLIS } else { 0 };
            let payment = Payment { order: fastrand::i32(0..ORDERS), request, has_key: may_disconnect, commit_millis };
            if may_disconnect && self.send_or_disconnect(payment, latency).await {
                continue;
            }
            let start = Instant::now();
            soon(self.retry(payment)).await;
            latency = start.elapsed();
        }
    }

    /// Makes one attempt, and returns whether it succeeded. It disconnects during a slow commit, or else at a random
    /// time within the usual `latency`.
    async fn send_or_disconnect(&self, payment: Payment, latency: Duration) -> bool {
        tokio::select! {
            response = payment.send(self.any_server()) => return response.is_ok(),
            () = self.database.commit_starts(payment.request), if payment.commit_millis > 0 => {}
            () = sleep(latency.mul_f64(fastrand::f64())), if payment.commit_millis == 0 => {}
        }
        count(&self.events.disconnects);
        false
    }

    async fn retry(&self, payment: Payment) {
        loop {
            match payment.send(self.any_server()).await.as_deref() {
                Ok("already paid") => return count(&self.events.applied_after_disconnect),
                Ok(_) => return,
                Err(_) => count(&self.events.failed_attempts),
            }
        }
    }

    fn any_server(&self) -> SocketAddr {
        self.instances.borrow()[fastrand::usize(..SERVERS)].address()
    }
}
