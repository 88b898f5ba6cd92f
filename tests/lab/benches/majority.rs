//! The latency of a lock on five servers, also if some are unresponsive: `cargo bench -p lock-lab --bench majority`.
//!
//! The clients and the servers share one machine. So the contestants alternate, and only their ratios are meaningful.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod entry;

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::{Attempt, Backend, Claim, Clock, FencingToken, OwnerId};
use lock_lab::{Server, redis};
use lock_redis::RedisConfig;
use lock_redis::parts::PRIMARY_LUA;
use lock_redlock::{Redis, RedlockBackend};
use redis::aio::MultiplexedConnection;
use redis::{Script, Value};
use rslock::LockManager;
use tokio::runtime::Runtime;

const SERVERS: usize = 5;

const TTL: Duration = Duration::from_secs(30);

/// How often each contestant acquires and releases the lock in one round, and the number of rounds.
const CYCLES: usize = 50;
const ROUNDS: usize = 20;

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    Runtime::new().unwrap().block_on(async {
        let servers = Server::start_together(|ports: [_; SERVERS]| ports.map(redis)).await.unwrap();
        // Until the clock has passed the token floor of new servers, an acquire can take two round trips.
        tokio::time::sleep(lock_redlock::rules::TOKEN_WINDOW + Duration::from_secs(2)).await;
        let contestants = [plain(&servers).await, backend(&servers), rslock(&servers)];
        let mut rows = contestants.iter().map(|contestant| format!("| {} |", contestant.name)).collect::<Vec<_>>();
        for stopped in 0..=2 {
            if stopped > 0 {
                servers[stopped - 1].stop().unwrap();
            }
            for (row, (median, ratio)) in rows.iter_mut().zip(compare(&contestants).await) {
                *row += &format!(" {:.2} ms ({ratio:.2}) |", median * 1000.0);
            }
        }
        println!("| acquire and release, p50 | all respond | one is stopped | two are stopped |");
        println!("| --- | --- | --- | --- |");
        println!("{}", rows.join("\n"));
    });
}

struct Contestant {
    name: &'static str,
    cycle: Box<dyn Fn() -> Pin<Box<dyn Future<Output = ()>>>>,
}

impl Contestant {
    fn new<F: Future<Output = ()> + 'static>(name: &'static str, cycle: impl Fn() -> F + 'static) -> Self {
        Self { name, cycle: Box::new(move || Box::pin(cycle())) }
    }
}

/// Returns each contestant's median latency, and its median ratio to the first contestant's in the same round.
async fn compare(contestants: &[Contestant]) -> Vec<(f64, f64)> {
    let clock = Clock::system();
    let mut rounds = Vec::new();
    for _ in 0..=ROUNDS {
        let mut round = Vec::new();
        for contestant in contestants {
            let begin = clock.now();
            let mut latencies = Vec::new();
            // A contestant that needs 500 ms per cycle runs fewer cycles.
            while latencies.len() < CYCLES
                && (latencies.len() < 3 || clock.now().since(begin) < Duration::from_millis(200))
            {
                let start = clock.now();
                (contestant.cycle)().await;
                latencies.push(clock.now().since(start).as_secs_f64());
            }
            round.push(median(latencies));
        }
        rounds.push(round);
    }
    // The first round was a warm-up.
    let median_of = |value: &dyn Fn(&Vec<f64>) -> f64| median(rounds[1..].iter().map(value).collect());
    (0..contestants.len())
        .map(|one| (median_of(&|round| round[one]), median_of(&|round| round[one] / round[0])))
        .collect()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// One plain client for each server. They send the backend's scripts, and wait for three acceptances.
async fn plain(servers: &[Server]) -> Contestant {
    let mut connections = Vec::new();
    for server in servers {
        let client = redis::Client::open(format!("redis://{}", server.address())).unwrap();
        connections.push(client.get_multiplexed_async_connection().await.unwrap());
    }
    let record = include_str!("../../../lock-redlock/src/redis/scripts/record.lua");
    let [acquire, release] = [
        include_str!("../../../lock-redlock/src/redis/scripts/acquire.lua"),
        include_str!("../../../lock-redlock/src/redis/scripts/release.lua"),
    ]
    .map(|script| Arc::new(Script::new(&format!("{PRIMARY_LUA}{record}{script}"))));
    Contestant::new("five plain clients that send the same scripts", move || {
        let (connections, acquire, release) = (connections.clone(), Arc::clone(&acquire), Arc::clone(&release));
        async move {
            let owner = OwnerId::random();
            let token = Clock::wall().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros().to_string();
            broadcast(
                &connections,
                &acquire,
                &[&owner.to_string(), &token, "30000", "1797500765000 4711 host", "10000000"],
            )
            .await;
            broadcast(&connections, &release, &[&format!("^{owner} "), &token, "0", "12000000"]).await;
        }
    })
}

async fn broadcast(connections: &[MultiplexedConnection], script: &Arc<Script>, args: &[&str]) {
    let mut responses = FuturesUnordered::new();
    for connection in connections {
        let (mut connection, script) = (connection.clone(), Arc::clone(script));
        let args = args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>();
        responses.push(tokio::spawn(async move {
            let mut call = script.key("plain");
            call.key("plain fence").arg("86400000");
            args.iter().for_each(|arg| _ = call.arg(arg));
            call.invoke_async::<Value>(&mut connection).await
        }));
    }
    let mut accepted = 0;
    // On a slow server, the previous cycle's release may arrive after this cycle's acquire.
    while accepted <= SERVERS / 2 {
        let response = responses.next().await.expect("a majority accepts").unwrap().unwrap();
        accepted += usize::from(matches!(response, Value::Int(1..)));
    }
}

fn backend(servers: &[Server]) -> Contestant {
    let redis =
        |server: &Server| Redis::new(RedisConfig::new(server.address().ip().to_string(), server.address().port()));
    // A maximum TTL of zero lets the votes of new servers count without a wait of 60 s.
    let backend = Arc::new(RedlockBackend::over(servers.iter().map(redis), Duration::ZERO));
    Contestant::new("the backend", move || {
        let backend = Arc::clone(&backend);
        async move {
            let mut claim = Claim::new("backend".parse().unwrap(), TTL);
            claim.token = Some(acquire(&backend, &claim).await);
            backend.release(&claim).await.unwrap();
        }
    })
}

async fn acquire(backend: &RedlockBackend, claim: &Claim) -> FencingToken {
    match backend.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => grant.token,
        Attempt::Contended(contention) => panic!("{contention:?}"),
    }
}

fn rslock(servers: &[Server]) -> Contestant {
    let manager = LockManager::new(servers.iter().map(|server| format!("redis://{}", server.address())).collect());
    Contestant::new("rslock", move || {
        let manager = manager.clone();
        async move {
            let lock = manager.lock(b"rslock", TTL).await.unwrap();
            manager.unlock(&lock).await;
        }
    })
}
