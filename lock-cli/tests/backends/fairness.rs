//! Clients with the default settings that contend for one lock, from unequal distances.
use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::Lock;
use lock_matrix::{Deployment, Kind, Options};
use tokio::time::{sleep, timeout};

const HOLD: Duration = Duration::from_millis(100);

async fn start(kind: Kind, round_trip_millis: u64) -> Deployment {
    let round_trip = Some(Duration::from_millis(round_trip_millis));
    Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap()
}

async fn lock(url: &str) -> Lock {
    let client = lock_config::connect(url).await.unwrap();
    client.lock("warm-up").run(async |_| ()).await.unwrap();
    client.lock("data")
}

async fn near_lock(service: &Deployment) -> Lock {
    lock(&service.url_via("", |server| server)).await
}

/// Runs `work` while the holds of eight near readers overlap.
async fn among_readers<T>(service: &Deployment, work: impl Future<Output = T>) -> T {
    let near = near_lock(service).await.shared();
    let read = async |index: u32| loop {
        near.run(async |_| sleep(HOLD / 2 + HOLD / 7 * index).await).await.unwrap();
    };
    tokio::select! {
        _ = join_all((0..8).map(read)) => unreachable!("the readers never stop"),
        result = async { sleep(HOLD * 10).await; work.await } => result,
    }
}

pub(crate) async fn a_distant_reader_keeps_its_lock_among_near_ones(kind: Kind) {
    let service = start(kind, 200).await;
    let guard = lock(&service.url()).await.shared().acquire().await.unwrap();
    let loss = among_readers(&service, timeout(guard.ttl() * 3 / 2, guard.lost())).await;
    assert_eq!(loss.ok(), None);
}

pub(crate) async fn near_readers_do_not_starve_a_distant_writer(kind: Kind) {
    let service = start(kind, 70).await;
    let far = lock(&service.url()).await.wait(Duration::from_secs(20));
    among_readers(&service, async { far.run(async |_| ()).await }).await.unwrap();
}

/// With strict FIFO order, each contender would wait for 15 other grants.
pub(crate) async fn no_wait_among_16_contenders_lasts_two_rounds(kind: Kind) {
    let service = start(kind, 70).await;
    let mut locks = vec![lock(&service.url()).await];
    for _ in 1..16 {
        locks.push(near_lock(&service).await);
    }
    let grants = Cell::new(0);
    let contend = async |lock: &Lock| {
        while grants.get() < 100 {
            let before = grants.get();
            let guard = lock.acquire().await.unwrap();
            let others = grants.get() - before;
            grants.set(grants.get() + 1);
            assert!(others <= 32, "{others} grants during one wait");
            sleep(HOLD).await;
            guard.release().await.unwrap();
        }
    };
    join_all(locks.iter().map(contend)).await;
}
