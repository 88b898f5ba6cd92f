use std::time::Duration;

use lock_core::{Backend, BootTime, Holder, LockName, Mode, Result};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::Trial;
use crate::history::Probe;

/// How often the service is asked: many times within the shortest ttl, and seldom beside what a crowd asks.
const PERIOD: Duration = Duration::from_millis(50);

/// Asks the service again and again who holds which lock, on behalf of nobody.
pub(crate) struct Prober {
    stop: oneshot::Sender<()>,
    running: JoinHandle<ProbeResults>,
}

/// What a [`Prober`] has found.
#[derive(Debug, Default)]
pub(crate) struct ProbeResults {
    pub(crate) probes: Vec<Probe>,
    /// By how much this machine was behind when it was slowest.
    pub(crate) lag: Duration,
}

impl Trial {
    /// Begins to ask for the holders of these locks.
    pub(crate) fn start_prober(&self, names: &[LockName]) -> Prober {
        let (stop, mut stopped) = oneshot::channel();
        let (trial, names, backend) = (self.clone(), names.to_vec(), self.open());
        let running = tokio::spawn(async move {
            let mut probed = ProbeResults::default();
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                for name in &names {
                    let sent = trial.clock().now();
                    // Where there is no answer there is nothing to be judged.
                    if let Ok(holders) = trial.read_holders(&backend, name).await {
                        let seen = holders.iter().map(|holder| holder.token).collect();
                        let is_shared = holders.iter().any(|holder| holder.mode == Mode::Shared);
                        probed
                            .probes
                            .push(Probe { is_shared, ..Probe::new(sent, trial.clock().now(), name.clone(), seen) });
                    }
                    probed.probes.extend(trial.looks(name).await);
                }
                let begin = trial.clock().now();
                sleep(PERIOD).await;
                probed.lag = probed.lag.max(trial.clock().now().since(begin + PERIOD));
            }
            probed
        });
        Prober { stop, running }
    }

    /// Earlier versions of the suite check only `inspect`.
    async fn read_holders(&self, backend: &impl Backend, name: &LockName) -> Result<Vec<Holder>> {
        if self.version() >= 4 { backend.holders(name).await } else { backend.inspect(name).await.map(Vec::from_iter) }
    }

    /// What the service's own tools show of `name`, where there are any. They tell no tokens.
    async fn looks(&self, name: &LockName) -> Option<Probe> {
        let look = self.service().look.as_ref()?;
        let sent: BootTime = self.clock().now();
        let seen = look(name.clone()).await.iter().map(|_| None).collect();
        Some(Probe::new(sent, self.clock().now(), name.clone(), seen))
    }
}

impl Prober {
    /// What was found, after one more look.
    pub(crate) async fn finish(self, t: &Trial) -> ProbeResults {
        sleep(PERIOD * 2).await;
        drop(self.stop);
        match t.wait_for(self.running, "the last probe of the service").await {
            Ok(probed) => probed,
            Err(ended) => std::panic::resume_unwind(ended.into_panic()),
        }
    }
}
