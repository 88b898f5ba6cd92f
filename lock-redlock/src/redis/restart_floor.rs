//! Keeps tokens increasing when all servers have restarted and lost their fences.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::Result;
use lock_core::internal::lock;
use lock_redis::parts::{Connection, ServerRun};

use crate::micros::micros;
use crate::rules::TOKEN_WINDOW;

/// How long the floor is needed after a restart. Once the uptime is twice the token window, the server itself rejects
/// every token below the floor. A third window is added as a margin.
const NEEDED_FOR: Duration = TOKEN_WINDOW.saturating_mul(3);

/// The highest token that a server could have granted before it restarted: its start time plus the token window.
#[derive(Debug, Default)]
pub(super) struct RestartFloor {
    latest: Mutex<Option<Restart>>,
}

#[derive(Debug)]
struct Restart {
    run: ServerRun,
    floor: u64,
}

impl RestartFloor {
    /// Returns the floor, or 0 unless the server has restarted recently.
    pub(super) fn get(&self) -> u64 {
        match &*lock(&self.latest) {
            Some(restart) if restart.run.age() < NEEDED_FOR => restart.floor,
            _ => 0,
        }
    }

    /// Computes the floor from the server's time, if the server has started recently. This happens once for each start.
    pub(super) async fn update(&self, connection: &Arc<Connection>, run: &ServerRun) -> Result<()> {
        // The uptime is a lower bound, and is read before the server's time. So the computed start is never too early,
        // and the floor is never too low.
        let uptime = run.age();
        if uptime < NEEDED_FOR && !self.is_known(run) {
            let started = Box::pin(connection.time()).await?.saturating_sub(micros(uptime));
            *lock(&self.latest) = Some(Restart { run: run.clone(), floor: started + micros(TOKEN_WINDOW) });
        }
        Ok(())
    }

    fn is_known(&self, run: &ServerRun) -> bool {
        lock(&self.latest).as_ref().is_some_and(|restart| restart.run.id == run.id)
    }
}
