//! The round trips and latency of each fence, beside the same operations without it.
//!
//! Run `cargo bench -p lock-fence --all-features --bench fences`, with `weed` on the path and `TMPDIR` on a disk.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "shared with the tests")]
#[path = "../tests/stores/resource.rs"]
mod resource;
#[path = "../tests/stores/store.rs"]
mod store;

use std::sync::LazyLock;
use std::time::Duration;

use lock_core::{Clock, LockClient, MemoryBackend};
use lock_lab::{Direction, Flow, Relay};
use tokio::runtime::Runtime;

use crate::resource::Resource;
use crate::store::Store;

const TURNS: usize = 501;

/// Round trips are counted by the time that this delay of each request adds.
const DELAY: Duration = Duration::from_millis(100);

fn main() {
    // A build with debug assertions is linted in full, but no code is generated for it.
    if cfg!(debug_assertions) {
        eprintln!("skipped: benchmarks do not run with debug assertions; use `cargo bench`");
    } else if std::env::args().any(|argument| argument == "--bench") {
        Runtime::new().unwrap().block_on(benchmark());
    }
}

async fn benchmark() {
    println!("| store | enter | plain read | fenced read | plain write | fenced write |");
    for kind in ["postgres", "postgres_row", "sqlite", "sqlite_row", "redis", "etcd", "s3", "file"] {
        let store = Store::start(kind).await;
        let plain = store.create("plain", "0").await;
        let fenced = store.create("fenced", "0").await;
        let times = measure(&*plain, &*fenced, TURNS).await;
        let [enter, plain_read, read, plain_write, write] = times.map(|time| time.as_secs_f64() * 1000.0);
        let reads = read / plain_read;
        let writes = write / plain_write;
        println!(
            "| {kind}, ms | {enter:.2} | {plain_read:.2} | {read:.2} ({reads:.1}) | {plain_write:.2} | {write:.2} \
             ({writes:.1}) |"
        );

        let Some(server) = &store.server else { continue };
        let relay = Relay::to(server.address()).await.unwrap();
        let location = relay.address().to_string();
        let plain = resource::open(kind, &location, "plain").await;
        let fenced = resource::open(kind, &location, "fenced").await;
        relay.set(Direction::ToServer, Flow::Delay(DELAY));
        let trips = measure(&*plain, &*fenced, 7).await.map(|time| format!("{:.1}", time.div_duration_f64(DELAY)));
        println!("| {kind}, round trips | {} |", trips.join(" | "));
    }
}

/// Returns the median time of a new holder's `enter`, of a plain and a fenced read, and of a plain and a fenced write.
async fn measure(plain: &dyn Resource, fenced: &dyn Resource, turns: usize) -> [Duration; 5] {
    static LOCKS: LazyLock<LockClient> = LazyLock::new(|| LockClient::new(MemoryBackend::new()));
    let mut times: [Vec<Duration>; 5] = Default::default();
    for turn in 0..turns {
        let guard = LOCKS.lock("resource").acquire().await.unwrap();
        let value = format!("{turn:100}");
        let fence = timed(&mut times[0], fenced.enter(&guard)).await;
        // Each of the two goes first in every other turn.
        let mut candidates = [(0, plain as _), (1, &*fence)];
        candidates.rotate_left(turn % 2);
        for (index, candidate) in candidates {
            timed(&mut times[1 + index], candidate.read()).await;
            timed(&mut times[3 + index], candidate.write(&value)).await;
        }
        guard.finish().await.unwrap();
    }
    times.map(|mut times| *times.select_nth_unstable(turns / 2).1)
}

async fn timed<T>(times: &mut Vec<Duration>, operation: impl Future<Output = lock_fence::Result<T>>) -> T {
    let clock = Clock::system();
    let start = clock.now();
    let result = operation.await.unwrap();
    times.push(clock.now().since(start));
    result
}
