//! The loads under which fencelock is compared with its peers, and what one turn of a load measures.
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::ValueEnum;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::turns::median;

/// How long each holder of a contended lock sleeps. With tokio's timer, this sleep actually takes about 2 ms.
const HOLD: Duration = Duration::from_millis(1);

const MANY_TASKS: usize = 256;
pub(crate) const CONTENDING_TASKS: u16 = 4;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Load {
    /// One task acquires the same lock in each cycle
    OneTask,
    /// One task acquires a new name in each cycle
    NewNames,
    /// The tasks of one client each have their own lock
    ManyTasks,
    /// The tasks of one client compete for one lock
    ContendingTasks,
    /// Separate clients compete for one lock
    ContendingClients,
}

/// What one candidate did in one turn.
#[derive(Clone, Copy)]
pub(crate) struct Measured {
    pub(crate) cycles_per_second: f64,
    /// The median seconds from the start of an acquire until its grant. On a contended lock, they count from the start
    /// of the previous holder's release instead.
    pub(crate) latency: f64,
    pub(crate) longest_wait: Duration,
}

impl Load {
    pub(crate) fn title(self, clients: u16) -> String {
        match self {
            Self::OneTask => "1 task, 1 lock".to_owned(),
            Self::NewNames => "1 task, new names".to_owned(),
            Self::ManyTasks => format!("{MANY_TASKS} tasks, {MANY_TASKS} locks"),
            Self::ContendingTasks => format!("{CONTENDING_TASKS} tasks, 1 lock"),
            Self::ContendingClients => format!("{clients} clients, 1 lock"),
        }
    }

    pub(crate) fn is_contended(self) -> bool {
        matches!(self, Self::ContendingTasks | Self::ContendingClients)
    }

    pub(crate) fn default_turn(self) -> Duration {
        if self == Self::ContendingClients { Duration::from_secs(3) } else { Duration::from_millis(500) }
    }

    /// Runs one turn with one client, and returns its cycles per second.
    pub(crate) async fn rate(self, client: &Arc<dyn Client>, length: Duration) -> f64 {
        self.run(std::slice::from_ref(client), length).await.cycles_per_second
    }

    /// Runs one turn. An uncontended load uses only the first client.
    pub(crate) async fn run(self, clients: &[Arc<dyn Client>], length: Duration) -> Measured {
        let client = &clients[0];
        match self {
            Self::OneTask => uncontended(client, 1, own_name, length).await,
            Self::NewNames => uncontended(client, 1, new_name, length).await,
            Self::ManyTasks => uncontended(client, MANY_TASKS, own_name, length).await,
            Self::ContendingTasks => {
                let tasks = clients.iter().cycle().take(CONTENDING_TASKS.into());
                contended(&Vec::from_iter(tasks.cloned()), length).await
            }
            Self::ContendingClients => contended(clients, length).await,
        }
    }
}

fn own_name(task: usize) -> String {
    format!("task-{task}")
}

fn new_name(_task: usize) -> String {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    format!("order-{}", COUNT.fetch_add(1, Ordering::Relaxed))
}

/// Runs `tasks` tasks that acquire and release the locks that `name` returns for their numbers.
async fn uncontended(client: &Arc<dyn Client>, tasks: usize, name: fn(usize) -> String, length: Duration) -> Measured {
    let started = Instant::now();
    let mut running = JoinSet::new();
    for task in 0..tasks {
        let client = Arc::clone(client);
        running.spawn(async move {
            let mut waits = Vec::new();
            loop {
                let requested_at = Instant::now();
                let release = client.acquire(&name(task)).await;
                waits.push(requested_at.elapsed());
                release.await;
                if started.elapsed() >= length {
                    return waits;
                }
            }
        });
    }
    let waits = running.join_all().await.concat();
    Measured {
        // Divide by the elapsed time, because each task's last cycle ends after `length` has passed.
        cycles_per_second: waits.len() as f64 / started.elapsed().as_secs_f64(),
        latency: median(waits.iter().map(Duration::as_secs_f64)),
        longest_wait: waits.into_iter().max().unwrap(),
    }
}

/// The history of a contended lock in one turn.
#[derive(Default)]
struct History {
    /// When each grant arrived.
    grants: Vec<Instant>,
    /// When the last holder began its release. `None` while the lock is held.
    released_at: Option<Instant>,
    /// The seconds from the start of each release until the next grant.
    hand_offs: Vec<f64>,
    longest_wait: Duration,
}

/// Runs one task for each item of `contenders`, and all of them acquire the same lock.
async fn contended(contenders: &[Arc<dyn Client>], length: Duration) -> Measured {
    let history = Arc::new(Mutex::new(History::default()));
    let end = Instant::now() + length;
    let tasks = contenders.iter().map(|client| contend(Arc::clone(client), Arc::clone(&history), end));
    JoinSet::from_iter(tasks).join_all().await;

    let History { grants, mut hand_offs, longest_wait, .. } = std::mem::take(&mut *history.lock().unwrap());
    // Count only the grants before `end`. After `end`, the queue drains without new arrivals, which is not the steady
    // state.
    let grants_before_end = grants.iter().filter(|granted| **granted < end).count();
    hand_offs.truncate(grants_before_end.max(1));
    Measured {
        cycles_per_second: grants_before_end as f64 / length.as_secs_f64(),
        latency: median(hand_offs),
        longest_wait,
    }
}

async fn contend(client: Arc<dyn Client>, history: Arc<Mutex<History>>, end: Instant) {
    loop {
        let requested_at = Instant::now();
        let release = client.acquire("crowd").await;
        history.lock().unwrap().record_grant(requested_at);
        sleep(HOLD).await;
        history.lock().unwrap().released_at = Some(Instant::now());
        release.await;
        if Instant::now() >= end {
            return;
        }
    }
}

impl History {
    fn record_grant(&mut self, requested_at: Instant) {
        match self.released_at.take() {
            Some(released_at) => self.hand_offs.push(released_at.elapsed().as_secs_f64()),
            None => assert!(self.grants.is_empty(), "the lock has two concurrent holders"),
        }
        self.grants.push(Instant::now());
        self.longest_wait = self.longest_wait.max(requested_at.elapsed());
    }
}
