//! The uptime that counts for a vote. When another server takes over an address, the uptime starts again at zero,
//! because the new server lacks the grants of the previous one.
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, Clock};
use lock_redis::parts::ServerRun;

/// Tracks how long one address has led to the same server process, as far as this client has observed.
#[derive(Debug, Default)]
pub(super) struct Uptime {
    observed: Mutex<Option<Observed>>,
}

#[derive(Debug)]
struct Observed {
    run_id: String,
    last_contact: BootTime,
    /// When the client first reached this process. It is set only if the process was already running elsewhere before
    /// it took over the address.
    took_over: Option<BootTime>,
}

impl Uptime {
    /// Records that the address leads to `run`, and returns for how long it has done so.
    pub(super) fn observe(&self, run: &ServerRun) -> Duration {
        let uptime = run.age();
        let now = Clock::system().now();
        let mut known = lock(&self.observed);
        let observed = match known.as_mut() {
            Some(observed) if observed.run_id == run.id => observed,
            previous => {
                // If the server had merely restarted, it would have started after the last contact with its previous
                // run. A longer uptime shows that the process was already running at another address.
                let ran_elsewhere = previous.is_some_and(|previous| uptime > now.since(previous.last_contact));
                let took_over = if ran_elsewhere { Some(now) } else { None };
                known.insert(Observed { run_id: run.id.clone(), last_contact: now, took_over })
            }
        };
        observed.last_contact = now;
        observed.took_over.map_or(uptime, |took_over| now.since(took_over))
    }
}
