//! Detects a server that has taken over an address, and so lacks the grants of its predecessor.
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use lock_core::{BootTime, Clock};
use lock_redis::parts::ServerRun;

/// How long the same run of a server has been at one address, as far as this client has seen.
#[derive(Debug, Default)]
pub(crate) struct Tenure(Mutex<Option<Seen>>);

#[derive(Debug)]
struct Seen {
    run_id: String,
    last: BootTime,
    /// When the client first met this run, if it was running elsewhere before.
    arrived: Option<BootTime>,
}

impl Tenure {
    /// Records that the address leads to `run`, and returns for how long it has done so.
    pub(crate) fn age(&self, run: &ServerRun) -> Duration {
        let uptime = run.age();
        let now = Clock::system().now();
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let seen = match known.as_mut() {
            Some(seen) if seen.run_id == run.id => seen,
            previous => {
                // A restarted server cannot be older than the last contact with its previous run.
                let arrived = previous.filter(|previous| uptime > now.since(previous.last)).map(|_| now);
                known.insert(Seen { run_id: run.id.clone(), last: now, arrived })
            }
        };
        seen.last = now;
        seen.arrived.map_or(uptime, |arrived| now.since(arrived))
    }
}
