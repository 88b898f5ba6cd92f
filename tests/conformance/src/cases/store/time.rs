//! The time that a store reports comes from the server's clock, and is accurate to within the declared margin.
//!
//! In a test, the server and the client usually share one clock, so the value alone does not show which of them read
//! it. The moment of the reading does show that: the server reads its clock after the request has arrived, and before
//! the response leaves. The cases therefore delay requests and responses, and check where the reported time falls.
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

/// A service's response for a missing record often has no timestamp. The store must still report the server's time,
/// because the TTL of a lock's first grant counts from that time.
async fn the_time_for_a_missing_record_is_the_servers(t: &Trial) {
    let check = ClockCheck::new(t).await;
    let missing = t.key("missing");
    let read = async || check.delayed.read(&missing).await.now;
    check.delay_response(read).await;
    let create = async |name: &str| check.delayed.writes(&t.key(name), None).await.time();
    if create("b").await.is_some() {
        // This store returns a time when it creates a record. The first grant counts from that time if it is later than
        // the read's, so the read's time is allowed to be behind. Check the creation's time instead.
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

    /// Returns how long the link delays a request or a response.
    ///
    /// If a store reads the client's clock, the gap that `ensure_gap` sees is at most the margin plus the duration of
    /// one direct read. The delay is well above that, so such a store fails.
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

    /// Checks that `gap`, the difference between the times that the delayed call and the `direct` read reported,
    /// includes the whole delay.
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

/// This case exposes a store whose time is coarser than `Properties::clock_step`, is cached, or has the wrong unit.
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

/// Returns by how much the server's measurement of `duration` may differ from the client's. The contract allows 0.2 %
/// plus 2 ms, in addition to the store's `margin`.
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
