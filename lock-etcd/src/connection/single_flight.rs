//! Lets one login be pending at a time, without waiting for one that is lost.
//!
//! A timeout cannot tell a lost login from a slow one, and logins are slowest when duplicates hurt most. So members are
//! compared by a `probe`: a cheap request that needs the quorum, and that fails if the leader changes meanwhile.
use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;
use lock_net::SharedTimeouts;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard, watch};
use tokio::time::sleep;

const MAX_PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// How many probes have to overtake a request before it counts as stuck.
const OVERTAKING_PROBES: u32 = 6;

pub(crate) struct LoginTurn {
    timeouts: SharedTimeouts,
    turn: Arc<Mutex<()>>,
    /// Signals that the member of the pending login has responded.
    progress: watch::Sender<()>,
    stuck: Notify,
}

impl LoginTurn {
    pub(crate) fn new(timeouts: SharedTimeouts) -> Self {
        Self { timeouts, turn: Arc::default(), progress: watch::Sender::default(), stuck: Notify::new() }
    }

    /// Waits for the turn. Ends that of a member that is unresponsive while this one responds.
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
        let turn = tokio::select! {
            turn = Arc::clone(&self.turn).lock_owned() => turn,
            never = supervise => never,
        };
        self.progress.send_replace(());
        turn
    }

    /// Runs `login`, and keeps the turn unless its member is stuck or has lost the leader. A late response counts.
    pub(crate) async fn hold<T, F: Future<Output = Result<()>>>(
        &self,
        turn: OwnedMutexGuard<()>,
        probe: impl Fn() -> F,
        login: impl Future<Output = T>,
    ) -> T {
        let respond = async {
            sleep(self.probe_interval()).await;
            while probe().await.is_ok() {
                self.progress.send_replace(());
                sleep(self.probe_interval()).await;
            }
        };
        let mut login = std::pin::pin!(login);
        tokio::select! {
            biased;
            result = &mut login => return result,
            () = respond => {}
            () = self.stuck.notified() => {}
        }
        drop(turn);
        login.await
    }

    /// Returns when enough probes have succeeded to overtake a request that is pending now.
    pub(crate) async fn overtake<F: Future<Output = Result<()>>>(&self, probe: impl Fn() -> F) -> Result<()> {
        for _ in 0..OVERTAKING_PROBES {
            sleep(self.probe_interval()).await;
            probe().await?;
        }
        Ok(())
    }

    /// Overtaking has to leave time for a login.
    fn probe_interval(&self) -> Duration {
        MAX_PROBE_INTERVAL.min(self.timeouts.get().connect_timeout / (OVERTAKING_PROBES * 3))
    }
}
