//! Writes periodically, to show the leader that a session is alive, and closes the session once it is idle.
use std::sync::{Arc, Weak};

use tokio::time::{sleep, timeout};

use crate::session::Session;

/// Sends heartbeats until the session ends. Calls `close_if_idle` in each round, since an unused session would
/// otherwise last as long as the process.
pub(super) async fn run(session: Weak<Session>, close_if_idle: impl Fn(&Arc<Session>)) {
    while let Some(session) = session.upgrade().filter(|session| !session.has_ended()) {
        close_if_idle(&session);
        write_if_due(&session).await;
        let interval = session.timeout().ttl() / 10;
        // Drop the strong reference, so that it does not keep the session open during the sleep.
        drop(session);
        sleep(interval).await;
    }
}

async fn write_if_due(session: &Session) {
    let expects_handoff = session.handoff.is_expected();
    let sent = session.clock.now();
    if !session.timeout().is_due(sent, expects_handoff) {
        return;
    }
    let Some(connection) = session.reconnector.connected() else { return };
    let Ok(response) = timeout(session.request_timeout(), connection.response(connection.barrier())).await else {
        return;
    };
    if response.is_ok() {
        session.record_write(sent);
    }
}
