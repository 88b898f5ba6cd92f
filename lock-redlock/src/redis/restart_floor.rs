//! Keeps tokens increasing when all servers have lost their fences.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lock_core::Result;
use lock_redis::parts::{Connection, ServerRun};

use crate::rules::{TOKEN_WINDOW, micros};

/// After two windows of uptime, the server itself rejects every token below the floor. The third is a margin.
const NEEDED_FOR: Duration = TOKEN_WINDOW.saturating_mul(3);

/// The highest token that a server could have granted before it restarted: its start time plus the token window.
#[derive(Debug, Default)]
pub(crate) struct TokenFloor(Mutex<Option<(ServerRun, u64)>>);

impl TokenFloor {
    pub(crate) fn get(&self) -> u64 {
        self.known().as_ref().filter(|(run, _)| run.age() < NEEDED_FOR).map_or(0, |(_, floor)| *floor)
    }

    /// Reads the floor once for each recent start of the server.
    pub(crate) async fn update(&self, connection: &Arc<Connection>, run: &ServerRun) -> Result<()> {
        // The age is a lower bound and is read before the time, so the floor is never too low.
        let age = run.age();
        if age < NEEDED_FOR && self.known().as_ref().is_none_or(|(known, _)| known.id != run.id) {
            let started = Box::pin(connection.time()).await?.saturating_sub(micros(age));
            *self.known() = Some((run.clone(), started + micros(TOKEN_WINDOW)));
        }
        Ok(())
    }

    fn known(&self) -> MutexGuard<'_, Option<(ServerRun, u64)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
