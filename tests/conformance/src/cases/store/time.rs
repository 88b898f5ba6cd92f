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
use crate::suite::network::Network;

cases! { "store":
    the_time_of_a_read_is_the_servers since 8 needs StoreLink,
    the_time_of_a_listing_is_the_servers since 8 needs StoreLink,
    the_time_is_within_the_declared_margin since 8,
}

async fn the_time_of_a_read_is_the_servers(t: &Trial) {
    let key = t.key("a");
    ensure_server_reads_clock(t, async |client| client.read(&key).await.now).await;
}

async fn the_time_of_a_listing_is_the_servers(t: &Trial) {
    ensure_server_reads_clock(t, async |client| client.list(Kind::Lock, t.name().as_str()).await.0).await;
}

async fn ensure_server_reads_clock(t: &Trial, call: impl AsyncFn(&StoreClient) -> ServerTime) {
    const RULE: &str = "the time must be the server's, from during the call";

    let direct = t.store_client().await;
    let (delayed, link) = t.store_client_over_link().await;
    // The time for a missing record may be further behind.
    let key = t.key("a");
    direct.writes(&key, None).await;
    call(&delayed).await;
    let margin = direct.store.properties().margin();
    // A client's clock would show a gap of at most the margin and one direct read.
    let delay = margin * 2 + t.ttl() * 2;
    let min_gap = delay.saturating_sub(tolerance(margin, delay));

    let before = Reading::take(t, &direct).await;
    link.set(Network::Silent);
    let (time, ()) = tokio::join!(call(&delayed), async {
        sleep(delay).await;
        link.set(Network::Healthy);
    });
    let gap = time.since(before.time);
    ensure!(gap >= min_gap, "{RULE}: a request was held for {delay:?}, but its time is only {gap:?} after its start");

    link.set(Network::Slow(delay));
    let time = call(&delayed).await;
    let after = Reading::take(t, &direct).await;
    link.set(Network::Healthy);
    let gap = after.time.since(time);
    ensure!(gap >= min_gap, "{RULE}: a response was held for {delay:?}, but its time is only {gap:?} before its end");

    if before.latency().max(after.latency()) > t.ttl() {
        too_slow("a read took too long to distinguish the server's clock from the client's");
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
        let later = Reading::take(t, &client).await;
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
    async fn take(t: &Trial, client: &StoreClient) -> Self {
        let sent = t.clock().now();
        let time = client.read(&t.key("a")).await.now;
        Self { sent, time, received: t.clock().now() }
    }

    fn latency(&self) -> Duration {
        self.received.since(self.sent)
    }
}
