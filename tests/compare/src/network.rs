//! Faults of the network between a worker and the servers.
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use lock_lab::{Direction, Flow, Relay};
use tokio::time::timeout;

use crate::error::{TrialError, TrialResult};
use crate::servers::server_name;
use crate::trial_log::{Fault, TrialLog};
use crate::tripwire::Tripwire;

/// Long enough for a client of a record store to read a lock and then send the write that acquires it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The network between one worker and the servers. A fault lasts until [`heal`](Self::heal) is called.
///
/// A client of a record store acquires a lock with a read followed by a write. On such a backend, a fault that delays
/// or loses the messages of an acquire lets the read pass, and starts with the write.
#[derive(Debug)]
pub struct Network {
    /// The name of this network in the log.
    name: String,
    relays: Vec<Arc<Relay>>,
    /// For a record store, the proxy between the worker and the only relay.
    tripwire: Option<Tripwire>,
    log: TrialLog,
}

impl Network {
    pub(crate) async fn new(name: String, servers: &[SocketAddr], log: &TrialLog) -> TrialResult<Self> {
        let mut relays = Vec::with_capacity(servers.len());
        for server in servers {
            relays.push(Arc::new(Relay::to(*server).await?));
        }
        Ok(Self { name, relays, tripwire: None, log: log.clone() })
    }

    /// Adds a [`Tripwire`], so that a fault aimed at an acquire starts with the write that grants the lock.
    pub(crate) async fn for_record_store(self) -> TrialResult<Self> {
        Ok(Self { tripwire: Some(Tripwire::to(self.relays[0].address()).await?), ..self })
    }

    /// Returns the addresses at which the worker reaches the servers.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        match &self.tripwire {
            Some(tripwire) => vec![tripwire.address()],
            None => self.relays.iter().map(|relay| relay.address()).collect(),
        }
    }

    /// Resets all connections, and directs new ones to `servers`, as if a host name now belonged to another machine.
    pub(crate) fn redirect_to(&self, servers: &[SocketAddr]) {
        for (relay, server) in self.relays.iter().zip(servers) {
            relay.point_to(*server);
            relay.reset();
        }
    }

    /// Blocks all traffic without closing connections.
    pub fn partition(&self) -> TrialResult {
        self.change_all("blocks all traffic", Relay::black_hole)
    }

    /// Blocks traffic to every server outside the range `servers`, indexed from 0.
    pub fn allow_only(&self, servers: Range<usize>) -> TrialResult {
        self.block(|server| !servers.contains(&server))
    }

    /// Blocks traffic to each server for whose index `is_blocked` returns true.
    pub(crate) fn block(&self, is_blocked: impl Fn(usize) -> bool) -> TrialResult {
        self.ensure_in_use()?;
        for (number, relay) in self.relays.iter().enumerate().filter(|(number, _)| is_blocked(*number)) {
            relay.black_hole();
            self.log_state(&format!("blocks traffic to {}", server_name(number)));
        }
        Ok(())
    }

    /// Delays all responses.
    pub fn delay_responses(&self) -> TrialResult {
        self.change_for_acquire("delays all responses", |relay| relay.set(Direction::ToClient, Flow::Hold))
    }

    /// Delays or blocks the traffic in one direction.
    pub(crate) fn set_flow(&self, direction: Direction, flow: Flow) -> TrialResult {
        let traffic = if direction == Direction::ToServer { "requests" } else { "responses" };
        let state = match flow {
            Flow::Delay(by) => format!("delays {traffic} by {} ms", by.as_millis()),
            _ => format!("blocks {traffic}"),
        };
        self.change_all(&state, |relay| relay.set(direction, flow))
    }

    /// Delays the traffic in one direction until the network heals, without logging that as a fault.
    pub(crate) fn set_latency(&self, direction: Direction, latency: Duration) {
        self.relays.iter().for_each(|relay| relay.set(direction, Flow::Delay(latency)));
    }

    /// Resets all connections.
    pub(crate) fn reset(&self) -> TrialResult {
        self.change_all("resets all connections", Relay::reset)
    }

    /// Drops the next response from each server and closes the connection that carried it.
    pub fn drop_next_response(&self) -> TrialResult {
        self.change_for_acquire("drops the next response", |relay| relay.cut_reply_after(0))
    }

    /// Stalls existing connections while allowing new ones. Data sent on the stalled connections is delivered when the
    /// network heals.
    pub fn stall_connections(&self) -> TrialResult {
        self.change_for_acquire("stalls existing connections", Relay::forget)
    }

    /// Clears all faults.
    pub fn heal(&self) {
        // Log first, so that the effects of the delayed messages have later timestamps.
        self.log_state(Fault::WORKS);
        self.relays.iter().for_each(|relay| relay.heal());
    }

    /// On a record store, waits until the worker sends the write that acquires the lock, which starts the armed fault.
    /// Fails if the worker sends no such write. On other backends, returns immediately.
    pub(crate) async fn wait_for_fault(&self) -> TrialResult {
        let Some(tripwire) = &self.tripwire else { return Ok(()) };
        let missed = |_| std::io::Error::other("the worker sent no write that acquires the lock");
        Ok(timeout(WRITE_TIMEOUT, tripwire.tripped()).await.map_err(missed)?)
    }

    /// On a record store, applies `change` when the worker sends the write that grants the lock. On other backends,
    /// applies it immediately.
    fn change_for_acquire(&self, state: &str, change: fn(&Relay)) -> TrialResult {
        let Some(tripwire) = &self.tripwire else { return self.change_all(state, change) };
        let relay = Arc::clone(&self.relays[0]);
        let log = self.log.clone();
        let name = self.name.clone();
        let state = format!("{state} at the granting write");
        tripwire.arm(move || {
            log.fault(name, state);
            change(&relay);
        });
        Ok(())
    }

    fn change_all(&self, state: &str, change: impl Fn(&Relay)) -> TrialResult {
        self.ensure_in_use()?;
        self.log_state(state);
        self.relays.iter().for_each(|relay| change(relay));
        Ok(())
    }

    fn ensure_in_use(&self) -> TrialResult {
        if self.relays.is_empty() {
            return Err(TrialError::NotApplicable("it does not use the network"));
        }
        Ok(())
    }

    fn log_state(&self, state: &str) {
        self.log.fault(&self.name, state);
    }
}
