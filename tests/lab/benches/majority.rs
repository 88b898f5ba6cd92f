//! What it costs to ask five servers instead of one, even if some of them don't answer: `cargo bench -p lock-lab --bench majority`.
//!
//! All run on this machine, and so do the servers. So the contestants take turns, and only their comparison counts.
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
use lock_redlock::{Redis, RedlockBackend};
use redis::aio::MultiplexedConnection;
use redis::{Script, Value};
use rslock::LockManager;
use tokio::runtime::Runtime;

const SERVERS: usize = 5;

const TTL: Duration = Duration::from_secs(30);

/// How often each contestant takes the lock and gives it back in a turn, and how many turns there are.
const CYCLES: usize = 50;
const TURNS: usize = 20;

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
            for (row, (median, share)) in rows.iter_mut().zip(compare(&contestants).await) {
                *row += &format!(" {:.2} ms ({share:.2}) |", median * 1000.0);
            }
        }
        println!("| to take a lock and give it back, p50 | all answer | one is stopped | two are stopped |\n| --- | --- | --- | --- |");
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

/// The median of each contestant's cycles, and of its share of the first one's in the same turn.
async fn compare(contestants: &[Contestant]) -> Vec<(f64, f64)> {
    let clock = Clock::system();
    let mut turns = Vec::new();
    for _ in 0..=TURNS {
        let mut turn = Vec::new();
        for contestant in contestants {
            let begin = clock.now();
            let mut took = Vec::new();
            // One that takes half a second each time need not do it so often.
            while took.len() < CYCLES && (took.len() < 3 || clock.now().since(begin) < Duration::from_millis(200)) {
                let start = clock.now();
                (contestant.cycle)().await;
                took.push(clock.now().since(start).as_secs_f64());
            }
            turn.push(median(took));
        }
        turns.push(turn);
    }
    // The first turn was a warm-up.
    let of = |value: &dyn Fn(&Vec<f64>) -> f64| median(turns[1..].iter().map(value).collect());
    (0..contestants.len()).map(|one| (of(&|turn| turn[one]), of(&|turn| turn[one] / turn[0]))).collect()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// One plain client for each server. They send the backend's scripts, and three answers are enough.
async fn plain(servers: &[Server]) -> Contestant {
    let mut connections = Vec::new();
    for server in servers {
        let client = redis::Client::open(format!("redis://{}", server.address())).unwrap();
        connections.push(client.get_multiplexed_async_connection().await.unwrap());
    }
    let record = include_str!("../../../lock-redlock/src/redis/scripts/record.lua");
    let [acquire, end] = [
        include_str!("../../../lock-redlock/src/redis/scripts/acquire.lua"),
        include_str!("../../../lock-redlock/src/redis/scripts/release.lua"),
    ]
    .map(|script| Arc::new(Script::new(&format!("{record}{script}"))));
    Contestant::new("five plain clients that send the same scripts", move || {
        let (connections, acquire, end) = (connections.clone(), Arc::clone(&acquire), Arc::clone(&end));
        async move {
            let owner = OwnerId::random();
            let token = Clock::wall().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros().to_string();
            ask(&connections, &acquire, &[&owner.to_string(), &token, "30000", "1797500765000 4711 host", "10000000"])
                .await;
            ask(&connections, &end, &[&format!("^{owner} "), &token, "0", "12000000"]).await;
        }
    })
}

async fn ask(connections: &[MultiplexedConnection], script: &Arc<Script>, args: &[&str]) {
    let mut answers = FuturesUnordered::new();
    for connection in connections {
        let (mut connection, script) = (connection.clone(), Arc::clone(script));
        let args = args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>();
        answers.push(tokio::spawn(async move {
            let mut call = script.key("plain");
            call.key("plain fence").arg("86400000");
            args.iter().for_each(|arg| _ = call.arg(arg));
            call.invoke_async::<Value>(&mut connection).await
        }));
    }
    let mut yes = 0;
    // On a slow server, the end of the previous cycle may arrive after the beginning of this one.
    while yes <= SERVERS / 2 {
        let answer = answers.next().await.expect("a majority says yes").unwrap().unwrap();
        yes += usize::from(matches!(answer, Value::Int(1..)));
    }
}

fn backend(servers: &[Server]) -> Contestant {
    let redis =
        |server: &Server| Redis::new(RedisConfig::new(server.address().ip().to_string(), server.address().port()));
    // The servers are new, and nobody wants to wait for a minute.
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
