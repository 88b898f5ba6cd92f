//! How often a lock changes hands, and how fast.
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use lock_core::{Attempt, Backend, Claim, Clock, LockClient};
use rustix::time::{ClockId, clock_gettime};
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

/// What a contestant did in one turn.
#[derive(Clone, Copy, Default)]
struct Turn {
    cycles_per_second: f64,
    /// The CPU time of this process, in microseconds.
    cpu_per_cycle: f64,
}

/// The turns of all contestants.
pub(crate) struct Comparison<'a> {
    contestants: &'a [Contestant],
    reference: usize,
    /// By the number of tasks, the round, and the contestant.
    turns: Vec<Vec<Vec<Turn>>>,
}

/// Prints the throughput of each contestant, and its ratio to that of the one with the index `reference`.
///
/// They take turns, this many times and for this long. Each round begins with another one, and reverses the order.
/// Otherwise the state that one leaves the machine in would always affect the same next one.
pub(crate) async fn compare(
    contestants: &[Contestant],
    reference: usize,
    (turns, length): (usize, Duration),
) -> Comparison<'_> {
    let mut comparison = Comparison { contestants, reference, turns: Vec::new() };
    for tasks in TASKS {
        let mut rounds = Vec::new();
        for first in 0..=turns {
            let mut round = vec![Turn::default(); contestants.len()];
            for next in 0..contestants.len() {
                let next = if first % 2 == 0 { next } else { contestants.len() - next };
                let contestant = (first + next) % contestants.len();
                let before = cpu_time();
                let started = tokio::time::Instant::now();
                let cycles = (contestants[contestant].run)(tasks, length).await as f64;
                let cpu_per_cycle = cpu_time().saturating_sub(before).as_secs_f64() * 1e6 / cycles;
                // Each task finishes its last cycle after the end of the turn.
                round[contestant] = Turn { cycles_per_second: cycles / started.elapsed().as_secs_f64(), cpu_per_cycle };
            }
            rounds.push(round);
        }
        // The first round was a warm-up.
        comparison.turns.push(rounds.split_off(1));
    }
    comparison.print("cycles per second", |turn| turn.cycles_per_second);
    comparison
}

impl Comparison<'_> {
    /// This is meaningful only for contestants that run in this process.
    #[allow(dead_code, reason = "not every benchmark prints it")]
    pub(crate) fn print_cpu(&self) {
        println!();
        self.print("client CPU per cycle in µs", |turn| turn.cpu_per_cycle);
    }

    fn print(&self, what: &str, value: fn(&Turn) -> f64) {
        let title = format!("{what}, and the ratio to \"{}\"", self.contestants[self.reference].name);
        println!("{}", heads_of(&title, TASKS.map(|tasks| format!("{tasks} tasks"))));
        for (index, contestant) in self.contestants.iter().enumerate() {
            print!("| {} |", contestant.name);
            for rounds in &self.turns {
                // Within one round, since the machine's other load changes from round to round.
                let ratio = median(rounds.iter().map(|round| value(&round[index]) / value(&round[self.reference])));
                print!(" {:.0} ({ratio:.2}) |", median(rounds.iter().map(|round| value(&round[index]))));
            }
            println!();
        }
    }
}

/// Returns the CPU time of all threads of this process, including that in the kernel.
pub(crate) fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap()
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
