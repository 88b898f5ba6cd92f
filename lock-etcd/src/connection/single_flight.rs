//! Allows one pending `Authenticate` request at a time. If that request is lost, the next one does not wait for it.
//!
//! A timeout cannot distinguish a lost request from a slow one, and requests are slowest under overload, when
//! duplicates hurt most. So instead of using a timeout, each connection sends probes to its member. A probe is a cheap
//! request that needs the quorum, and that fails if the leader changes while it is pending.
//!
//! The pending `Authenticate` request counts as stuck if its member responds to no probe while another member responds
//! to several. Those successful probes are said to overtake the request.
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
    /// Makes the pending request release the permit.
    stuck: Notify,
}

impl SingleFlight {
    pub(crate) fn new(timeouts: SharedTimeouts) -> Self {
        Self { timeouts, permit: Arc::default(), progress: watch::Sender::default(), stuck: Notify::new() }
    }

    /// Waits for the permit. If the caller's probes overtake the pending request, that request releases the permit.
    pub(crate) async fn acquire<F: Future<Output = Result<()>>>(&self, probe: impl Fn() -> F) -> OwnedMutexGuard<()> {
        let supervise = async {
            let mut progress = self.progress.subscribe();
            loop {
                tokio::select! {
                    biased;
                    // Any progress restarts the count of the probes.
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

    /// Runs `request` to its end, and holds the `permit` while it runs. Releases the permit early if the request is
    /// stuck, or if a probe fails, as it does when the request's member has lost the leader.
    pub(crate) async fn hold<T, F: Future<Output = Result<()>>>(
        &self,
        permit: OwnedMutexGuard<()>,
        probe: impl Fn() -> F,
        request: impl Future<Output = T>,
    ) -> T {
        let probe_until_failure = async {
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
            () = probe_until_failure => {}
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

    /// Returns the delay before each probe. The delays needed to overtake a request add up to at most a third of the
    /// connect timeout, which leaves time to authenticate afterwards.
    fn probe_interval(&self) -> Duration {
        MAX_PROBE_INTERVAL.min(self.timeouts.get().connect_timeout / (OVERTAKING_PROBES * 3))
    }
}
