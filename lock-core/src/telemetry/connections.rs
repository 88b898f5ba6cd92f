//! The connection events of the network backends.
use std::fmt::Display;
use std::sync::Mutex;

use super::log_event;
use super::rate_limit::RateLimit;
use crate::base::lock;
use crate::{Clock, Error};

/// The rate-limited events of a backend's connections to one server or cluster.
#[derive(Debug)]
pub struct ConnectionLog {
    last_server: Mutex<Option<String>>,
    failures: RateLimit,
    reconnects: RateLimit,
    failovers: RateLimit,
    lost_sessions: RateLimit,
}

impl Default for ConnectionLog {
    fn default() -> Self {
        let clock = Clock::system();
        let [failures, reconnects, failovers, lost_sessions] = std::array::from_fn(|_| RateLimit::new(&clock));
        Self { last_server: Mutex::default(), failures, reconnects, failovers, lost_sessions }
    }
}

impl ConnectionLog {
    /// Logs a new connection. Every connection after the first is logged as a reconnect or a failover.
    pub fn connected(&self, server: impl Display) {
        let server = server.to_string();
        let previous = lock(&self.last_server).replace(server.clone());
        match previous {
            Some(previous) => self.reconnected(&previous, &server),
            None => log_event!(DEBUG, "lock.connected", server, "connected to the lock service"),
        }
    }

    /// Logs that a connection to `previous` was replaced by one to `server`.
    pub fn reconnected(&self, previous: &str, server: &str) {
        if previous == server {
            if let Some(suppressed) = self.reconnects.admit() {
                log_event!(INFO, "lock.reconnected", server, suppressed, "reconnected to the lock service");
            }
        } else if let Some(suppressed) = self.failovers.admit() {
            log_event!(INFO, "lock.failover", previous, server, suppressed, "switched to another server");
        }
    }

    /// Logs a failed attempt to connect. The error has to name the server.
    pub fn failed(&self, error: &Error) {
        if let Some(suppressed) = self.failures.admit() {
            log_event!(WARN, "lock.connection_failed", %error, suppressed, "cannot connect to a lock server");
        }
    }

    /// Logs that a connection's current credentials or files cannot be used, so that earlier ones stay in use.
    pub fn stale_settings(&self, error: &Error) {
        if let Some(suppressed) = self.failures.admit() {
            log_event!(WARN, "lock.stale_settings", %error, suppressed, "keeping the last valid connection settings");
        }
    }

    /// Logs that the default profile of a cloud provider does not work, so that the platform's role is used instead.
    pub fn profile_skipped(&self, error: &Error) {
        if let Some(suppressed) = self.failures.admit() {
            log_event!(WARN, "lock.profile_skipped", %error, suppressed, "using the platform's role");
        }
    }

    /// Logs that a session could not be resumed after its connection to `server` failed.
    pub fn session_lost(&self, server: &str, error: &Error) {
        if let Some(suppressed) = self.lost_sessions.admit() {
            log_event!(WARN, "lock.session_lost", server, %error, suppressed, "session with the lock service lost");
        }
    }
}
