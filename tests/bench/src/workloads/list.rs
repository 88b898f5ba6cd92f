//! Measures how the time of a listing grows with the number of held locks.
use std::time::Duration;

use futures_util::{StreamExt, stream};
use lock_core::{Attempt, Backend, Claim, LockClient, LockName};
use lock_matrix::Kind;
use tokio::time::Instant;

use super::Settings;
use crate::service::Service;
use crate::table::{milliseconds, print_head, print_row};
use crate::turns::{Turns, median};

const FEW: usize = 1_000;
const MANY: usize = 10_000;

/// The locks are acquired without a client, whose watches and extensions would compete with the listings. So they have
/// to last for the whole measurement.
const TTL: Duration = Duration::from_secs(20 * 60);

const CONCURRENT_ACQUIRES: usize = 16;

/// Both sizes are measured on the same servers, one after the other. They cannot take turns under two prefixes, since
/// several backends read all locks whatever the prefix is.
pub(crate) async fn run(settings: &Settings, turns: Turns) {
    print_head(&["backend", "1,000 locks", "10,000 locks", "ratio"]);
    for &kind in &settings.backends {
        let for_ttl: &[&str] = if kind == Kind::ZooKeeper { &["maxSessionTimeout=2000000"] } else { &[] };
        let service = Service::start_with(kind, settings.round_trip, settings.compaction, for_ttl).await;
        let holder = service.builder().into_backend();
        let observer = service.builder().build();
        let mut times = Vec::new();
        for added in [0..FEW, FEW..MANY] {
            let count = added.end;
            stream::iter(added).for_each_concurrent(CONCURRENT_ACQUIRES, |number| acquire(&*holder, number)).await;
            let seconds = turns.take(&[count], async |count| time_listing(&observer, *count, turns.length).await).await;
            times.push(Duration::from_secs_f64(median(seconds.concat())));
        }
        let ratio = times[1].div_duration_f64(times[0]);
        print_row(kind, &[milliseconds(times[0]), milliseconds(times[1]), format!("{ratio:.1}")]);
    }
}

async fn acquire(holder: &dyn Backend, number: usize) {
    let name = LockName::new(format!("orders/{number}")).unwrap();
    let attempt = holder.try_acquire(&Claim::new(name, TTL.min(holder.capabilities().ttl_max))).await.unwrap();
    assert!(matches!(attempt, Attempt::Granted(_)), "{attempt:?}");
}

/// Repeats the listing for the duration `length`, and returns its mean time in seconds.
async fn time_listing(observer: &LockClient, count: usize, length: Duration) -> f64 {
    let started = Instant::now();
    let mut listings = 0_u32;
    while listings == 0 || started.elapsed() < length {
        assert_eq!(observer.list("").await.unwrap().len(), count);
        listings += 1;
    }
    started.elapsed().as_secs_f64() / f64::from(listings)
}
