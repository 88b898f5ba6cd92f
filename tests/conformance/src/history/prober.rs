//! Polls the service for the holders of locks, and records the results as probes.
use std::time::Duration;

use lock_core::{Backend, BootTime, Error, Holder, LockName, Mode, OwnerId, Result};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::Trial;
use crate::history::Probe;

/// The time between probes. It is short enough for many probes within the shortest TTL, and long enough to add little
/// load to a stress workload.
const INTERVAL: Duration = Duration::from_millis(50);

/// Reads the holders of some locks periodically. It never acquires a lock.
pub(crate) struct Prober {
    stop: oneshot::Sender<()>,
    task: JoinHandle<ProbeResults>,
}

/// The observations of a [`Prober`].
#[derive(Debug, Default)]
pub(crate) struct ProbeResults {
    pub(crate) probes: Vec<Probe>,
    /// The error of the last read that failed, and so observed nothing.
    pub(crate) error: Option<Error>,
    /// The longest scheduling delay that the prober measured on this machine.
    pub(crate) lag: Duration,
}

impl Trial {
    /// Starts probing these locks.
    pub(crate) fn start_prober(&self, names: &[LockName]) -> Prober {
        let (stop, mut stopped) = oneshot::channel();
        let trial = self.clone();
        let names = names.to_vec();
        let backend = self.open();
        let task = tokio::spawn(async move {
            let mut results = ProbeResults::default();
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                for name in &names {
                    let sent = trial.clock().now();
                    match trial.read_holders(&backend, name).await {
                        Ok(holders) => {
                            let seen = holders.iter().map(|holder| holder.token).collect();
                            let is_shared = holders.iter().any(|holder| holder.mode == Mode::Shared);
                            let probe = Probe::new(sent, trial.clock().now(), name.clone(), seen);
                            let readers = if is_shared { holders.iter().map(owner_id).collect() } else { Vec::new() };
                            results.probes.push(Probe { is_shared, readers, ..probe });
                        }
                        Err(error) => results.error = Some(error),
                    }
                    results.probes.extend(trial.probe_with_hook(name).await);
                }
                let start = trial.clock().now();
                sleep(INTERVAL).await;
                results.lag = results.lag.max(trial.clock().now().since(start + INTERVAL));
            }
            results
        });
        Prober { stop, task }
    }

    /// Reads the holders of `name`. Suite versions before 4 do not check `Backend::holders`, so they use `inspect`.
    async fn read_holders(&self, backend: &impl Backend, name: &LockName) -> Result<Vec<Holder>> {
        if self.version() >= 4 { backend.holders(name).await } else { backend.inspect(name).await.map(Vec::from_iter) }
    }

    /// Probes `name` with the service's `look` hook, or returns `None` if the service has no such hook. The hook
    /// reports entries without their tokens.
    async fn probe_with_hook(&self, name: &LockName) -> Option<Probe> {
        let read_entries = self.service().look.as_ref()?;
        let sent: BootTime = self.clock().now();
        let entries = read_entries(name.clone()).await;
        let seen = vec![None; entries.len()];
        Some(Probe::new(sent, self.clock().now(), name.clone(), seen))
    }
}

/// Returns the holder's owner ID. Returns `None` if the backend reports some other text as the owner, since such text
/// cannot be compared with a guard's owner ID.
fn owner_id(holder: &Holder) -> Option<String> {
    holder.owner.parse::<OwnerId>().ok().map(|owner| owner.to_string())
}

impl Prober {
    /// Waits for one more probe, then stops and returns the results.
    pub(crate) async fn finish(self, t: &Trial) -> ProbeResults {
        sleep(INTERVAL * 2).await;
        drop(self.stop);
        let results = t.wait_for(self.task, "the last probe of the service").await;
        results.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    }
}
