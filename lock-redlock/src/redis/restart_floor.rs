//! Keeps tokens increasing when all servers have restarted and lost their fences.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::Result;
use lock_core::internal::lock;
use lock_redis::parts::{Connection, ServerRun};

use crate::micros::micros;
use crate::rules::TOKEN_WINDOW;

/// After two windows of uptime, the server itself rejects every token below the floor. The third is a margin.
const NEEDED_FOR: Duration = TOKEN_WINDOW.saturating_mul(3);

/// The highest token that a server could have granted before it restarted: its start time plus the token window.
#[derive(Debug, Default)]
pub(super) struct RestartFloor(Mutex<Option<(ServerRun, u64)>>);

impl RestartFloor {
    pub(super) fn get(&self) -> u64 {
        lock(&self.0).as_ref().filter(|(run, _)| run.age() < NEEDED_FOR).map_or(0, |(_, floor)| *floor)
    }

    /// Reads the floor once for each recent start of the server.
    pub(super) async fn update(&self, connection: &Arc<Connection>, run: &ServerRun) -> Result<()> {
        // The uptime is a lower bound and is read before the time, so the floor is never too low.
        let uptime = run.age();
        if uptime < NEEDED_FOR && lock(&self.0).as_ref().is_none_or(|(known, _)| known.id != run.id) {
            let started = Box::pin(connection.time()).await?.saturating_sub(micros(uptime));
            *lock(&self.0) = Some((run.clone(), started + micros(TOKEN_WINDOW)));
        }
        Ok(())
    }
}
