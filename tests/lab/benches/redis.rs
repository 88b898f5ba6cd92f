//! The Redis backend beside rslock, on one server in one run:
//! `cargo bench -p lock-lab --bench redis [uncontended|delayed|contended|hand-off|lock-delay]`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod crowd;
mod cycles;
mod delay;
mod entry;

use std::env;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, LockClient, LockGuard};
use lock_lab::{Server, redis};
use lock_redis::{RedisBackend, RedisConfig};
use redis::aio::MultiplexedConnection;
use redis::{Script, Value};
use rslock::LockManager;
use tokio::runtime::{Handle, Runtime};

use crate::crowd::{CLIENTS, Crowd, compare_crowds, rslock_crowd};
use crate::cycles::{Contestant, Sides, TTL, compare, hand_over, heads_of, median};
use crate::delay::DelayingRelay;

const TURNS: (usize, Duration) = (31, Duration::from_millis(150));

/// How long a holder holds the lock before it hands it over, and how often.
const HOLDS: [(Duration, usize); 2] = [(Duration::from_millis(20), 100), (Duration::from_millis(300), 30)];

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let mut arguments = Vec::from_iter(env::args().skip(1));
    if let [flag, target] = &arguments[..]
        && flag == entry::WORKER
    {
        return delay::serve(target.parse().unwrap());
    }
    arguments.retain(|argument| !argument.starts_with('-'));
    let runs = |part: &str| arguments.first().is_none_or(|only| only == part);
    Runtime::new().unwrap().block_on(async {
        let redis = Server::start(redis).await.unwrap();
        let server = redis.address();
        if runs("uncontended") {
            uncontended(server).await;
        }
        if runs("delayed") {
            uncontended(DelayingRelay::to(server).address).await;
        }
        if runs("contended") {
            let ours = Crowd::of_clients(CLIENTS, || LockClient::new(open(server)));
            compare_crowds("Redis", &ours, &rslock_crowd(std::slice::from_ref(&redis))).await;
            commands_per_hand_over(server).await;
        }
        if runs("hand-off") {
            hand_overs(server).await;
        }
        if runs("lock-delay") {
            lock_delay(server).await;
        }
    });
}

async fn uncontended(server: SocketAddr) {
    println!("\nWith a round trip of {:.2} ms:\n", round_trip(server).await);
    let contestants = [
        rslock(server),
        plain(server).await,
        Contestant::of_backend("the backend alone", Arc::new(open(server))),
        Contestant::of_client("on_runtime", on_this_runtime(server)),
        Contestant::of_client("default client", LockClient::new(open(server))),
    ];
    compare(&contestants, 0, TURNS).await.print_cpu();
}

async fn lock_delay(server: SocketAddr) {
    let config = RedisConfig::new(server.ip().to_string(), server.port());
    let open = |config: &RedisConfig| LockClient::builder(RedisBackend::new(config.clone()));
    let delayed = config.clone().with_lock_delay(TTL);
    open(&delayed).build().lock("first").run(async |_| ()).await.unwrap();
    let default = [("without", &config), ("lock_delay", &delayed)].map(|(name, it)| (name, open(it)));
    let on_runtime = [("without, on_runtime", &config), ("lock_delay, on_runtime", &delayed)]
        .map(|(name, it)| (name, open(it).on_runtime(Handle::current())));
    for pair in [default, on_runtime] {
        compare(&pair.map(|(name, builder)| Contestant::of_client(name, builder.build())), 0, TURNS).await;
    }
}

/// Returns the median time of a `PING`, in milliseconds.
async fn round_trip(server: SocketAddr) -> f64 {
    let clock = Clock::system();
    let mut connection = connect(server).await;
    let mut times = Vec::new();
    for _ in 0..1001 {
        let sent = clock.now();
        redis::cmd("PING").exec_async(&mut connection).await.unwrap();
        times.push(clock.now().since(sent).as_secs_f64() * 1000.0);
    }
    median(times.into_iter())
}

async fn connect(server: SocketAddr) -> MultiplexedConnection {
    let client = redis::Client::open(format!("redis://{server}")).unwrap();
    client.get_multiplexed_async_connection().await.unwrap()
}

fn open(server: SocketAddr) -> RedisBackend {
    RedisBackend::new(RedisConfig::new(server.ip().to_string(), server.port()))
}

fn on_this_runtime(server: SocketAddr) -> LockClient {
    LockClient::builder(open(server)).on_runtime(Handle::current()).build()
}

/// The simplest lock, without a token or a notification.
async fn plain(server: SocketAddr) -> Contestant {
    let connection = connect(server).await;
    let release = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
    let release = Arc::new(Script::new(release));
    Contestant::new("SET NX PX and a scripted release", move |lock| {
        let mut connection = connection.clone();
        let release = Arc::clone(&release);
        async move {
            let mut set = redis::cmd("SET");
            set.arg(&*lock).arg("me").arg("NX").arg("PX").arg(30_000);
            let _: Value = set.query_async(&mut connection).await.unwrap();
            let released: i64 = release.key(&*lock).arg("me").invoke_async(&mut connection).await.unwrap();
            assert_eq!(released, 1);
        }
    })
}

fn rslock(server: SocketAddr) -> Contestant {
    let manager = LockManager::new(vec![format!("redis://{server}")]);
    Contestant::new("rslock", move |lock| {
        let manager = manager.clone();
        async move {
            let lock = manager.lock(lock.as_bytes(), TTL).await.unwrap();
            manager.unlock(&lock).await;
        }
    })
}

/// Prints how many commands the server runs for each grant, including those within scripts.
async fn commands_per_hand_over(server: SocketAddr) {
    let mut connection = connect(server).await;
    println!("\n{}", heads_of("clients on one lock", ["server commands per hand-over".to_owned()]));
    for count in [8, CLIENTS, 256] {
        let crowd = Crowd::of_clients(count, || LockClient::new(open(server)));
        let () = redis::cmd("CONFIG").arg("RESETSTAT").query_async(&mut connection).await.unwrap();
        let grants = crowd.run().await.grants;
        let info: redis::InfoDict = redis::cmd("INFO").arg("stats").query_async(&mut connection).await.unwrap();
        println!("| {count} | {:.1} |", info.get::<f64>("total_commands_processed").unwrap() / grants as f64);
    }
}

async fn hand_overs(server: SocketAddr) {
    let clients = [LockClient::new(open(server)), LockClient::new(open(server))];
    let default = Sides {
        name: "default client",
        take: async |side: usize| clients[side].lock("a").acquire().await.unwrap(),
        give: async |guard: LockGuard| _ = guard.release().await.unwrap(),
    };
    let managers = [0, 1].map(|_| LockManager::new(vec![format!("redis://{server}")]));
    let rslock = Sides {
        name: "rslock",
        take: async |side: usize| managers[side].acquire(b"b", TTL).await.unwrap(),
        give: async |guard: rslock::LockGuard| guard.release().await,
    };
    hand_over(&[&default, &rslock], HOLDS).await;
}
