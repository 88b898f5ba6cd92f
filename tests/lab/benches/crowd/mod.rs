//! Many separate clients that compete for one lock.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::{BootTime, Clock, LockClient};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cycles::{TTL, heads_of, median};

pub(crate) const CLIENTS: usize = 64;

const HOLD: Duration = Duration::from_millis(1);

const TURNS: usize = 5;

const TURN: Duration = Duration::from_secs(4);

/// Runs one cycle, and returns when the lock was granted.
type Client = Arc<dyn Fn() -> BoxFuture<'static, BootTime> + Send + Sync>;

pub(crate) struct Crowd {
    name: &'static str,
    clients: Vec<Client>,
}

/// What a crowd did in one turn.
#[derive(Clone, Copy, Default)]
pub(crate) struct Turn {
    pub(crate) grants: usize,
    /// Without those that clients were still waiting for at the end of the turn.
    grants_in_time: usize,
    longest_wait: Duration,
}

impl Crowd {
    /// `cycle` acquires the lock, calls [`hold`], releases the lock, and returns the result of `hold`.
    pub(crate) fn new<C, F>(name: &'static str, clients: impl IntoIterator<Item = C>, cycle: fn(C) -> F) -> Self
    where
        C: Clone + Send + Sync + 'static,
        F: Future<Output = BootTime> + Send + 'static,
    {
        let client = |client: C| -> Client { Arc::new(move || Box::pin(cycle(client.clone()))) };
        Self { name, clients: clients.into_iter().map(client).collect() }
    }

    /// Creates `count` default clients.
    pub(crate) fn of_clients(count: usize, client: impl Fn() -> LockClient) -> Self {
        let locks = (0..count).map(|_| client().lock("crowd").ttl(TTL));
        Self::new("default client", locks, |lock| async move {
            let guard = lock.acquire().await.unwrap();
            let granted = hold().await;
            guard.release().await.unwrap();
            granted
        })
    }

    pub(crate) async fn run(&self) -> Turn {
        let clock = Clock::system();
        let end = clock.now() + TURN;
        let mut running = JoinSet::new();
        for client in self.clients.iter().cloned() {
            let clock = clock.clone();
            running.spawn(async move {
                let mut turn = Turn::default();
                while clock.now() < end {
                    let started = clock.now();
                    let granted = client().await;
                    turn.longest_wait = turn.longest_wait.max(granted.since(started));
                    turn.grants += 1;
                    turn.grants_in_time += usize::from(granted < end);
                }
                turn
            });
        }
        running.join_all().await.into_iter().fold(Turn::default(), |all, one| Turn {
            grants: all.grants + one.grants,
            grants_in_time: all.grants_in_time + one.grants_in_time,
            longest_wait: all.longest_wait.max(one.longest_wait),
        })
    }
}

/// Does the work under the lock, and returns when it began.
pub(crate) async fn hold() -> BootTime {
    let granted = Clock::system().now();
    sleep(HOLD).await;
    granted
}

/// Prints the throughput and the longest wait of both crowds, which take turns.
pub(crate) async fn compare_crowds(backend: &str, ours: &Crowd, peer: &Crowd) {
    let mut turns = Vec::new();
    for _ in 0..=TURNS {
        turns.push([ours.run().await, peer.run().await]);
    }
    // The first turn was a warm-up.
    let turns = &turns[1..];
    let heads = ["cycles a second", "share of the peer's", "longest wait"].map(str::to_owned);
    println!("\n{}", heads_of(&format!("{backend}: {CLIENTS} clients on one lock, holding it for {HOLD:?}"), heads));
    for (index, crowd) in [ours, peer].into_iter().enumerate() {
        let rate = |turn: &Turn| turn.grants_in_time as f64 / TURN.as_secs_f64();
        let share = median(turns.iter().map(|both| rate(&both[index]) / rate(&both[1])));
        let rate = median(turns.iter().map(|both| rate(&both[index])));
        let longest = turns.iter().map(|both| both[index].longest_wait).max().unwrap();
        println!("| {} | {rate:.0} | {share:.2} | {:.2} s |", crowd.name, longest.as_secs_f64());
    }
}

/// Creates rslock's clients for these servers.
pub(crate) fn rslock_crowd(servers: &[lock_lab::Server]) -> Crowd {
    let urls = Vec::from_iter(servers.iter().map(|server| format!("redis://{}", server.address())));
    Crowd::new("rslock", (0..CLIENTS).map(|_| rslock::LockManager::new(urls.clone())), |manager| async move {
        let lock = manager.acquire_no_guard(b"crowd", TTL).await.unwrap();
        let granted = hold().await;
        manager.unlock(&lock).await;
        granted
    })
}
