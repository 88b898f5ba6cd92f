//! Allows one pending `Authenticate` request at a time, without waiting for one that is lost.
//!
//! A timeout cannot distinguish a lost request from a slow one, and it is slowest when duplicates hurt most. So members
//! are compared by a `probe`: a cheap request that needs the quorum, and that fails if the leader changes meanwhile.
use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;
use lock_net::SharedTimeouts;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard, watch};
use tokio::time::sleep;

const MAX_PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// How many probes have to overtake a request before it counts as stuck.
const OVERTAKING_PROBES: u32 = 6;

pub(crate) struct SingleFlight {
    timeouts: SharedTimeouts,
    permit: Arc<Mutex<()>>,
    /// Signals that the member of the pending request has responded.
    progress: watch::Sender<()>,
    stuck: Notify,
}

impl SingleFlight {
    pub(crate) fn new(timeouts: SharedTimeouts) -> Self {
        Self { timeouts, permit: Arc::default(), progress: watch::Sender::default(), stuck: Notify::new() }
    }

    /// Waits for the permit. Makes its holder release it if that member is unresponsive while this one responds.
    pub(crate) async fn acquire<F: Future<Output = Result<()>>>(&self, probe: impl Fn() -> F) -> OwnedMutexGuard<()> {
        let supervise = async {
            let mut progress = self.progress.subscribe();
            loop {
                tokio::select! {
                    biased;
                    _ = progress.changed() => {}
                    overtaken = self.overtake(&probe) => if overtaken.is_ok() {
                        self.stuck.notify_waiters();
                    },
                }
            }
        };
        let permit = tokio::select! {
            permit = Arc::clone(&self.permit).lock_owned() => permit,
            never = supervise => never,
        };
        self.progress.send_replace(());
        permit
    }

    /// Runs `request`, and keeps the permit unless its member is stuck or has lost the leader. A late response counts.
    pub(crate) async fn hold<T, F: Future<Output = Result<()>>>(
        &self,
        permit: OwnedMutexGuard<()>,
        probe: impl Fn() -> F,
        request: impl Future<Output = T>,
    ) -> T {
        let respond = async {
            sleep(self.probe_interval()).await;
            while probe().await.is_ok() {
                self.progress.send_replace(());
                sleep(self.probe_interval()).await;
            }
        };
        let mut request = std::pin::pin!(request);
        tokio::select! {
            biased;
            result = &mut request => return result,
            () = respond => {}
            () = self.stuck.notified() => {}
        }
        drop(permit);
        request.await
    }

    /// Returns when enough probes have succeeded to overtake a request that is pending now.
    pub(crate) async fn overtake<F: Future<Output = Result<()>>>(&self, probe: impl Fn() -> F) -> Result<()> {
        for _ in 0..OVERTAKING_PROBES {
            sleep(self.probe_interval()).await;
            probe().await?;
        }
        Ok(())
    }

    /// Overtaking has to leave time to authenticate.
    fn probe_interval(&self) -> Duration {
        MAX_PROBE_INTERVAL.min(self.timeouts.get().connect_timeout / (OVERTAKING_PROBES * 3))
    }
}
