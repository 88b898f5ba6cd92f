//! Orders that arrive at a steady rate, each with its own lock.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{Error, Lock, LockClient, LockGuard, Result};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// How a caller limits its wait.
#[derive(Clone, Copy, Debug)]
pub(super) enum Caller {
    Waits,
    TriesOnce,
    /// The client does not know its deadline.
    Cancels,
}

impl Caller {
    pub(super) const ALL: [Self; 3] = [Self::Waits, Self::TriesOnce, Self::Cancels];

    async fn acquire(self, lock: Lock) -> Result<Option<LockGuard>> {
        match self {
            Self::Waits => lock.wait(SECOND * 10).await.map(Some),
            Self::TriesOnce => lock.try_acquire().await,
            Self::Cancels => match timeout(SECOND * 10, lock).await {
                Ok(acquired) => acquired.map(Some),
                Err(_elapsed) => Ok(None),
            },
        }
    }
}

#[derive(Default)]
pub(super) struct Results {
    pub(super) served: u32,
    pub(super) errors: Vec<Error>,
}

/// A stream of orders, which arrive until this is dropped.
pub(super) struct Orders {
    results: Arc<Mutex<Results>>,
    _arrivals: JoinSet<()>,
}

impl Orders {
    /// Starts `rate` orders per second, which use the `clients` in turn.
    pub(super) fn start(clients: Vec<LockClient>, prefix: &'static str, rate: u32, caller: Caller) -> Self {
        let results = Arc::default();
        let shared = Arc::clone(&results);
        let arrivals = async move {
            let mut ticks = interval(SECOND / rate);
            for (number, client) in clients.iter().cycle().enumerate() {
                ticks.tick().await;
                tokio::spawn(serve(client.lock(format!("{prefix}/{number}")), caller, Arc::clone(&shared)));
            }
        };
        Self { results, _arrivals: JoinSet::from_iter([arrivals]) }
    }

    /// Returns the results of the orders that end in the next `seconds`.
    pub(super) async fn during(&self, seconds: u32) -> Results {
        *self.results.lock().unwrap() = Results::default();
        sleep(SECOND * seconds).await;
        std::mem::take(&mut self.results.lock().unwrap())
    }

    /// Returns how many are served per second, in the next 5 s.
    pub(super) async fn throughput(&self) -> u32 {
        self.during(5).await.served / 5
    }
}

async fn serve(lock: Lock, caller: Caller, results: Arc<Mutex<Results>>) {
    let result = match caller.acquire(lock).await {
        Ok(Some(guard)) => guard.finish().await,
        Ok(None) => return,
        Err(error) => Err(error),
    };
    match result {
        Ok(()) => results.lock().unwrap().served += 1,
        Err(error) => results.lock().unwrap().errors.push(error),
    }
}
