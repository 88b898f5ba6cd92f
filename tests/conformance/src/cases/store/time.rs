//! The time is the server's, and within the declared margin.
//!
//! A test's server usually shares its clock with the client, so the value alone does not show which one was read. The
//! moment does: the server reads its clock after the request has arrived, and before the response leaves.
use std::time::Duration;

use lock_core::BootTime;
use lock_record::{Kind, ServerTime};
use tokio::time::sleep;

use crate::Trial;
use crate::store::client::StoreClient;
use crate::suite::case::cases;
use crate::suite::failure::{ensure, too_slow};
use crate::suite::network::{Link, Network};

cases! { "store":
    the_time_of_a_read_is_the_servers since 8 needs StoreLink,
    the_time_for_a_missing_record_is_the_servers since 8 needs StoreLink,
    the_time_of_a_listing_is_the_servers since 8 needs StoreLink,
    the_time_is_within_the_declared_margin since 8,
}

async fn the_time_of_a_read_is_the_servers(t: &Trial) {
    let check = ClockCheck::new(t).await;
    let key = t.key("a");
    let read = async || check.delayed.read(&key).await.now;
    check.delay_request(read).await;
    check.delay_response(read).await;
}

/// A response without a record often has no timestamp, and the first grant counts from this time.
async fn the_time_for_a_missing_record_is_the_servers(t: &Trial) {
    let check = ClockCheck::new(t).await;
    let missing = t.key("missing");
    let read = async || check.delayed.read(&missing).await.now;
    check.delay_response(read).await;
    let create = async |name: &str| check.delayed.writes(&t.key(name), None).await.time();
    if create("b").await.is_some() {
        // The creation's time makes up for a read whose time is behind.
        check.delay_request(async || create("c").await.unwrap_or_default()).await;
        check.delay_response(async || create("d").await.unwrap_or_default()).await;
    } else {
        check.delay_request(read).await;
    }
}

async fn the_time_of_a_listing_is_the_servers(t: &Trial) {
    let check = ClockCheck::new(t).await;
    let list = async || {
        let (time, _) = check.delayed.list(Kind::Lock, t.name().as_str()).await;
        time
    };
    check.delay_request(list).await;
    check.delay_response(list).await;
}

/// Compares the time of a call that the link delays with that of a direct read.
struct ClockCheck<'a> {
    t: &'a Trial,
    direct: StoreClient,
    delayed: StoreClient,
    link: Link,
    margin: Duration,
}

impl<'a> ClockCheck<'a> {
    async fn new(t: &'a Trial) -> Self {
        let direct = t.store_client().await;
        let (delayed, link) = t.store_client_over_link().await;
        direct.writes(&t.key("a"), None).await;
        Self { t, margin: direct.store.properties().margin(), direct, delayed, link }
    }

    /// A client's clock shows a gap of at most the margin and one direct read.
    fn delay(&self) -> Duration {
        self.margin * 2 + self.t.ttl() * 2
    }

    async fn delay_request(&self, call: impl AsyncFnOnce() -> ServerTime) {
        let before = Reading::measure(self.t, &self.direct).await;
        self.link.set(Network::Silent);
        let outage = async {
            sleep(self.delay()).await;
            self.link.set(Network::Healthy);
        };
        let (time, ()) = tokio::join!(call(), outage);
        self.ensure_gap("request", time.since(before.time), &before);
    }

    async fn delay_response(&self, call: impl AsyncFnOnce() -> ServerTime) {
        self.link.set(Network::Slow(self.delay()));
        let time = call().await;
        let after = Reading::measure(self.t, &self.direct).await;
        self.link.set(Network::Healthy);
        self.ensure_gap("response", after.time.since(time), &after);
    }

    fn ensure_gap(&self, what: &str, gap: Duration, direct: &Reading) {
        let delay = self.delay();
        ensure!(
            gap + tolerance(self.margin, delay) >= delay,
            "the time must be the server's, from during the call, but by that time, a {what} that was delayed by \
             {delay:?} took only {gap:?}"
        );
        if direct.received.since(direct.sent) > self.t.ttl() {
            too_slow("a read took too long to distinguish the server's clock from the client's");
        }
    }
}

/// Finds a clock that is coarser than `Properties::clock_step`, is cached, or has the wrong unit.
async fn the_time_is_within_the_declared_margin(t: &Trial) {
    let client = t.store_client().await;
    client.writes(&t.key("a"), None).await;
    let margin = client.store.properties().margin();
    let end = t.clock().now() + margin * 2 + Duration::from_secs(2);
    let mut readings: Vec<Reading> = Vec::new();
    while t.clock().now() < end {
        let later = Reading::measure(t, &client).await;
        for earlier in &readings {
            let least = later.sent.since(earlier.received);
            let most = later.received.since(earlier.sent);
            let tolerance = tolerance(margin, most);
            ensure!(
                earlier.time + least <= later.time + tolerance && later.time <= earlier.time + most + tolerance,
                "the time must be within the declared margin of {margin:?}, but it went from {} to {} us in {least:?} \
                 to {most:?}",
                earlier.time.as_micros(),
                later.time.as_micros(),
            );
        }
        readings.push(later);
        sleep(Duration::from_millis(20)).await;
    }
}

/// Returns by how much the server's measure of `duration` may differ. The contract allows for 0.2 % and 2 ms.
fn tolerance(margin: Duration, duration: Duration) -> Duration {
    margin + duration / 500 + Duration::from_millis(2)
}

/// The server's time during one read.
struct Reading {
    sent: BootTime,
    time: ServerTime,
    received: BootTime,
}

impl Reading {
    async fn measure(t: &Trial, client: &StoreClient) -> Self {
        let sent = t.clock().now();
        let time = client.read(&t.key("a")).await.now;
        Self { sent, time, received: t.clock().now() }
    }
}
