//! Lets one login be pending at a time, without waiting for one that is lost.
//!
//! A timeout cannot tell a lost login from a slow one, and logins are slowest when duplicates hurt most. So members are
//! compared by a `probe`: a cheap request that needs the quorum, and that fails if the leader changes meanwhile.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lock_core::Result;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};
use tokio::time::sleep;

const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// How many probes have to overtake a request before it counts as stuck.
const OVERTAKING_PROBES: u32 = 3;

#[derive(Default)]
pub(crate) struct LoginTurn {
    turn: Arc<Mutex<()>>,
    /// Increases whenever the member of the pending login has responded.
    progress: AtomicU64,
    stuck: Notify,
}

impl LoginTurn {
    /// Waits for the turn. Ends that of a member that is unresponsive while this one responds.
    pub(crate) async fn acquire<F: Future<Output = Result<()>>>(&self, probe: impl Fn() -> F) -> OwnedMutexGuard<()> {
        let supervise = async {
            loop {
                let progress = self.progress.load(Ordering::Relaxed);
                if overtake(&probe).await.is_ok() && self.progress.load(Ordering::Relaxed) == progress {
                    self.stuck.notify_waiters();
                }
            }
        };
        let turn = tokio::select! {
            turn = Arc::clone(&self.turn).lock_owned() => turn,
            never = supervise => never,
        };
        self.progress.fetch_add(1, Ordering::Relaxed);
        turn
    }

    /// Runs `login`, and keeps the turn unless its member is stuck or has lost the leader. A late response still counts.
    pub(crate) async fn hold<T, F: Future<Output = Result<()>>>(
        &self,
        turn: OwnedMutexGuard<()>,
        probe: impl Fn() -> F,
        login: impl Future<Output = T>,
    ) -> T {
        let respond = async {
            sleep(PROBE_INTERVAL).await;
            while probe().await.is_ok() {
                self.progress.fetch_add(1, Ordering::Relaxed);
                sleep(PROBE_INTERVAL).await;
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
}

/// Returns when enough probes have succeeded to overtake a request that is pending now.
pub(crate) async fn overtake<F: Future<Output = Result<()>>>(probe: impl Fn() -> F) -> Result<()> {
    for _ in 0..OVERTAKING_PROBES {
        sleep(PROBE_INTERVAL).await;
        probe().await?;
    }
    Ok(())
}
