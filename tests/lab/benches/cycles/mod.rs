//! How often a lock changes hands, and how fast.
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use lock_core::{Attempt, Backend, Claim, Clock, LockClient};
use tokio::task::JoinSet;
use tokio::time::sleep;

const TASKS: [usize; 3] = [1, 16, 256];

pub(crate) const TTL: Duration = Duration::from_secs(20);

/// Something that takes a lock and gives it back, as fast as it can.
pub(crate) struct Contestant {
    pub(crate) name: &'static str,
    /// Lets this many tasks do it for this long, and returns how often they did.
    run: Box<dyn Fn(usize, Duration) -> Cycles>,
}

type Cycles = Pin<Box<dyn Future<Output = usize>>>;

impl Contestant {
    /// Each task has a lock of its own, with this name.
    pub(crate) fn new<F>(name: &'static str, cycle: impl Fn(Arc<str>) -> F + Clone + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send,
    {
        let run = move |tasks, turn| {
            let mut running = JoinSet::new();
            let (clock, cycle) = (Clock::system(), cycle.clone());
            let end = clock.now() + turn;
            for task in 0..tasks {
                let (clock, cycle, lock) = (clock.clone(), cycle.clone(), Arc::from(format!("task {task}")));
                running.spawn(async move {
                    let mut cycles = 0_usize;
                    while clock.now() < end {
                        cycle(Arc::clone(&lock)).await;
                        cycles += 1;
                    }
                    cycles
                });
            }
            Box::pin(async move { running.join_all().await.into_iter().sum() }) as Cycles
        };
        Self { name, run: Box::new(run) }
    }

    /// Calls a backend without a client.
    #[allow(dead_code, reason = "not every benchmark has one")]
    pub(crate) fn of_backend(name: &'static str, backend: Arc<dyn Backend>) -> Self {
        Self::new(name, move |lock| {
            let backend = Arc::clone(&backend);
            async move {
                let mut claim = Claim::new(lock.parse().unwrap(), TTL);
                claim.may_queue = true;
                match backend.try_acquire(&claim).await.unwrap() {
                    Attempt::Granted(grant) => (claim.token, claim.place) = (Some(grant.token), grant.place),
                    Attempt::Contended(contention) => panic!("{contention:?}"),
                }
                backend.release(&claim).await.unwrap();
            }
        })
    }

    #[allow(dead_code, reason = "not every benchmark has one")]
    pub(crate) fn of_client(name: &'static str, locks: LockClient) -> Self {
        Self::new(name, move |lock| {
            let lock = locks.lock(&*lock).ttl(TTL);
            async move { _ = lock.acquire().await.unwrap().release().await.unwrap() }
        })
    }
}

/// Prints a table of how often a second each contestant does it, and what share that is of what the one with the number
/// `reference` does.
///
/// They take turns, this many times and for this long. Each round begins with another one, and reverses the order.
/// Otherwise the state that one leaves the machine in would always affect the same next one.
pub(crate) async fn compare(contestants: &[Contestant], reference: usize, (turns, turn): (usize, Duration)) {
    let mut rows = contestants.iter().map(|contestant| format!("| {} |", contestant.name)).collect::<Vec<_>>();
    for tasks in TASKS {
        let mut rates = Vec::new();
        for first in 0..=turns {
            let mut rate = vec![0.0; contestants.len()];
            for next in 0..contestants.len() {
                let next = if first % 2 == 0 { next } else { contestants.len() - next };
                let contestant = (first + next) % contestants.len();
                rate[contestant] = (contestants[contestant].run)(tasks, turn).await as f64 / turn.as_secs_f64();
            }
            rates.push(rate);
        }
        // The first turn was a warm-up.
        let rates = &rates[1..];
        for (contestant, row) in rows.iter_mut().enumerate() {
            let rate = median(rates.iter().map(|rate| rate[contestant]));
            // Within one turn, since what else the machine does changes from turn to turn.
            let share = median(rates.iter().map(|rate| rate[contestant] / rate[reference]));
            *row += &format!(" {rate:.0} ({share:.2}) |");
        }
    }
    let what = format!("cycles a second, and their share of those of \"{}\"", contestants[reference].name);
    println!("{}", heads_of(&what, TASKS.map(|tasks| format!("{tasks} tasks"))));
    println!("{}", rows.join("\n"));
}

pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values = values.collect::<Vec<_>>();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// The first two lines of a table.
pub(crate) fn heads_of(first: &str, others: impl IntoIterator<Item = String>) -> String {
    let (mut head, mut line) = (format!("| {first} |"), "| --- |".to_owned());
    for other in others {
        head += &format!(" {other} |");
        line += " --- |";
    }
    format!("{head}\n{line}")
}

/// Two sides: one holds a lock for a while, and the other one waits for it.
pub(crate) struct Sides<T, G> {
    pub(crate) name: &'static str,
    pub(crate) take: T,
    pub(crate) give: G,
}

pub(crate) trait HandOver {
    fn name(&self) -> &'static str;

    /// How many milliseconds it took from the release until the other side had the lock.
    fn once(&self, hold: Duration) -> LocalBoxFuture<'_, f64>;
}

impl<H, T: AsyncFn(usize) -> H, G: AsyncFn(H)> HandOver for Sides<T, G> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn once(&self, hold: Duration) -> LocalBoxFuture<'_, f64> {
        Box::pin(async move {
            let (clock, held) = (Clock::system(), (self.take)(0).await);
            let holding = async {
                sleep(hold).await;
                let given = clock.now();
                (self.give)(held).await;
                given
            };
            let waiting = async {
                let held = (self.take)(1).await;
                let had = clock.now();
                (self.give)(held).await;
                had
            };
            let (given, had) = tokio::join!(holding, waiting);
            had.since(given).as_secs_f64() * 1000.0
        })
    }
}

/// Prints a table of how long it takes after the lock was held for this long, measured this many times. They take
/// turns.
pub(crate) async fn hand_over<const HOLDS: usize>(sides: &[&dyn HandOver], holds: [(Duration, usize); HOLDS]) {
    let mut rows = sides.iter().map(|sides| format!("| {} |", sides.name())).collect::<Vec<_>>();
    for (hold, times) in holds {
        let mut took = vec![Vec::new(); sides.len()];
        for _ in 0..times {
            for (sides, took) in sides.iter().zip(&mut took) {
                took.push(sides.once(hold).await);
            }
        }
        for (row, took) in rows.iter_mut().zip(&mut took) {
            took.sort_by(f64::total_cmp);
            *row += &format!(" {:.2} ms, {:.2} ms |", took[times / 2], took[times * 99 / 100]);
        }
    }
    let heads = holds.map(|(hold, _)| format!("after {hold:?}"));
    println!("\n{}", heads_of("from a release to the next holder, p50 and p99", heads));
    println!("{}", rows.join("\n"));
}
