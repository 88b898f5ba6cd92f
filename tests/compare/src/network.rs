use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use lock_lab::{Direction, Flow, Relay};
use tokio::time::timeout;

use crate::error::{Played, Trouble};
use crate::servers::called;
use crate::trial_log::{Fault, TrialLog};
use crate::tripwire::Tripwire;

/// Longer than a client of a record store takes to read a lock and send its write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The network between one worker and the servers. A fault lasts until [`heals`](Self::heals) is called.
///
/// On a record store, a fault that delays or loses the messages of an acquire starts with the write that grants the
/// lock, and not with the read before it.
#[derive(Debug)]
pub struct Network {
    of: String,
    relays: Vec<Arc<Relay>>,
    /// In front of the only relay of a record store.
    tripwire: Option<Tripwire>,
    log: TrialLog,
}

impl Network {
    pub(crate) async fn new(of: String, servers: &[SocketAddr], log: &TrialLog) -> Played<Self> {
        let mut relays = Vec::with_capacity(servers.len());
        for server in servers {
            relays.push(Arc::new(Relay::to(*server).await?));
        }
        Ok(Self { of, relays, tripwire: None, log: log.clone() })
    }

    /// Makes the faults of an acquire wait for its write.
    pub(crate) async fn for_record_store(self) -> Played<Self> {
        Ok(Self { tripwire: Some(Tripwire::to(self.relays[0].address()).await?), ..self })
    }

    /// Where the worker finds the servers.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        match &self.tripwire {
            Some(tripwire) => vec![tripwire.address()],
            None => self.relays.iter().map(|relay| relay.address()).collect(),
        }
    }

    /// Sends new connections to other servers, like a host name that now belongs to another machine.
    pub(crate) fn leads_to(&self, servers: &[SocketAddr]) {
        for (relay, server) in self.relays.iter().zip(servers) {
            relay.point_to(*server);
            relay.reset();
        }
    }

    /// Blocks all traffic without closing connections.
    pub fn breaks(&self) -> Played {
        self.changes("blocks all traffic", Relay::black_hole)
    }

    /// Blocks traffic to every server outside the range `servers`, indexed from 0.
    pub fn reaches_only(&self, servers: Range<usize>) -> Played {
        self.block(|server| !servers.contains(&server))
    }

    /// Blocks traffic to each server that `is_blocked`.
    pub(crate) fn block(&self, is_blocked: impl Fn(usize) -> bool) -> Played {
        self.some()?;
        for (number, relay) in self.relays.iter().enumerate().filter(|(number, _)| is_blocked(*number)) {
            relay.black_hole();
            self.tells(&format!("blocks traffic to {}", called(number)));
        }
        Ok(())
    }

    /// Delays all responses.
    pub fn holds_replies(&self) -> Played {
        self.change_for_acquire("delays all responses", |relay| relay.set(Direction::ToClient, Flow::Hold))
    }

    /// Delays or blocks the traffic in one direction.
    pub(crate) fn set_flow(&self, direction: Direction, flow: Flow) -> Played {
        let traffic = if direction == Direction::ToServer { "requests" } else { "responses" };
        let state = match flow {
            Flow::Delay(by) => format!("delays {traffic} by {} ms", by.as_millis()),
            _ => format!("blocks {traffic}"),
        };
        self.changes(&state, |relay| relay.set(direction, flow))
    }

    /// Delays the traffic in one direction until the network heals, without logging that as a fault.
    pub(crate) fn set_latency(&self, direction: Direction, latency: Duration) {
        self.relays.iter().for_each(|relay| relay.set(direction, Flow::Delay(latency)));
    }

    /// Resets all connections.
    pub(crate) fn reset(&self) -> Played {
        self.changes("resets all connections", Relay::reset)
    }

    /// Drops the next response from each server and closes the connection that carried it.
    pub fn loses_the_next_reply(&self) -> Played {
        self.change_for_acquire("drops the next response", |relay| relay.cut_reply_after(0))
    }

    /// Stalls existing connections while allowing new ones. Data sent on the stalled connections is delivered when the
    /// network heals.
    pub fn forgets_its_connections(&self) -> Played {
        self.change_for_acquire("stalls existing connections", Relay::forget)
    }

    /// Clears all faults.
    pub fn heals(&self) {
        // Noted first, since what arrives then comes later.
        self.tells(Fault::WORKS);
        self.relays.iter().for_each(|relay| relay.heal());
    }

    /// Waits until the fault of an acquire has started, and fails if the worker sends no write that starts it.
    pub(crate) async fn wait_for_fault(&self) -> Played {
        let Some(tripwire) = &self.tripwire else { return Ok(()) };
        let missed = |_| std::io::Error::other("the worker sent no write that acquires the lock");
        Ok(timeout(WRITE_TIMEOUT, tripwire.tripped()).await.map_err(missed)?)
    }

    fn change_for_acquire(&self, state: &str, change: fn(&Relay)) -> Played {
        let Some(tripwire) = &self.tripwire else { return self.changes(state, change) };
        let relay = Arc::clone(&self.relays[0]);
        let log = self.log.clone();
        let of = self.of.clone();
        let state = format!("{state} at the granting write");
        tripwire.arm(move || {
            log.fault(of, state);
            change(&relay);
        });
        Ok(())
    }

    fn changes(&self, state: &str, change: impl Fn(&Relay)) -> Played {
        self.some()?;
        self.tells(state);
        self.relays.iter().for_each(|relay| change(relay));
        Ok(())
    }

    fn some(&self) -> Played {
        if self.relays.is_empty() {
            return Err(Trouble::NotApplicable("it does not use the network"));
        }
        Ok(())
    }

    fn tells(&self, state: &str) {
        self.log.fault(&self.of, state);
    }
}
