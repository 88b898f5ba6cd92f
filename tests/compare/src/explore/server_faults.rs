//! The servers of a round: which of them lead, and their faults.
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use lock_core::internal::lock;
use lock_core::{BootTime, Clock};
use lock_lab::{Data, Relay, ServerError};
use tokio::time::{sleep, timeout};

use super::incident::{Injected, Roles, clock_jump};
use super::schedule::ServerFault;
use crate::error::{Played, Trouble};
use crate::servers::{Servers, called};
use crate::trial_log::{Fault, Line, TrialLog};

/// How often the servers' roles are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout of a command to a server, which another fault may have paused or killed.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);

const PROMOTION_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Service {
    servers: Box<dyn Servers>,
    log: TrialLog,
    nodes: Vec<Node>,
    /// The servers that clients are to connect to.
    endpoints: Mutex<Vec<SocketAddr>>,
    roles: Mutex<Roles>,
    /// Whether an operator has promoted the replica. That can happen only once.
    is_promoted: AtomicBool,
    /// Locked during a partition. Another one is skipped meanwhile.
    partition: tokio::sync::Mutex<()>,
    is_migrating: AtomicBool,
}

struct Node {
    /// Carries the traffic of all clients.
    relay: Relay,
    clock_offset: AtomicI64,
    /// Locked while the server is dead or paused.
    process: tokio::sync::Mutex<()>,
}

impl Service {
    pub(super) async fn new(servers: Box<dyn Servers>, log: &TrialLog) -> Played<Self> {
        let relays =
            try_join_all((0..servers.all().len()).map(|index| Relay::to(servers.client_address(index)))).await?;
        let node = |relay| Node { relay, clock_offset: 0.into(), process: Default::default() };
        let responses = poll_roles(&*servers, COMMAND_TIMEOUT).await;
        let primaries = (0..responses.len()).filter(|server| responses[*server] == Some(true));
        Ok(Self {
            log: log.clone(),
            nodes: relays.into_iter().map(node).collect(),
            endpoints: servers.addresses().into(),
            roles: Roles::new(primaries.collect()).into(),
            is_promoted: false.into(),
            partition: Default::default(),
            is_migrating: false.into(),
            servers,
        })
    }

    pub(super) fn servers(&self) -> &dyn Servers {
        &*self.servers
    }

    /// Returns the addresses that clients connect to.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let index = |endpoint: &SocketAddr| {
            (0..self.nodes.len()).find(|index| self.servers.client_address(*index) == *endpoint)
        };
        lock(&self.endpoints).iter().filter_map(index).map(|index| self.nodes[index].relay.address()).collect()
    }

    pub(super) fn roles(&self) -> Roles {
        lock(&self.roles).clone()
    }

    /// Records the changes of leadership. It never returns.
    pub(super) async fn observe_roles(&self) {
        loop {
            let start = Clock::system().now();
            let (responses, ()) = tokio::join!(poll_roles(&*self.servers, 2 * POLL_INTERVAL), sleep(POLL_INTERVAL));
            self.record_roles(&responses, start);
        }
    }

    fn record_roles(&self, responses: &[Option<bool>], since: BootTime) {
        if let Some(promoted) = lock(&self.roles).update(responses, (since, Clock::system().now())) {
            self.log.fault("the leader", format!("changes to {}", called(promoted)));
        }
    }

    /// Returns the server that a fault at `place` after the leader is for, and whether that is a primary.
    pub(super) fn target(&self, place: usize, fault: ServerFault) -> Option<(usize, bool)> {
        let is_of_process = matches!(fault, ServerFault::Kill | ServerFault::Pause);
        let count = if is_of_process { self.nodes.len() } else { self.servers.data_servers() };
        let roles = lock(&self.roles);
        (roles.leader() + place).checked_rem(count).map(|index| (index, roles.is_primary(index)))
    }

    /// Injects a fault into a [`target`](Self::target), and ends it after `time`. Returns `None` if it is skipped.
    pub(super) async fn inject(
        &self,
        (index, was_primary): (usize, bool),
        fault: ServerFault,
        time: Duration,
        ttl: Duration,
    ) -> Played<Option<Injected>> {
        let node = &self.nodes[index];
        let server = &self.servers.all()[index];
        let state = match fault {
            ServerFault::ClockJump(ttls) => {
                let (offset, state) = clock_jump(&node.clock_offset, ttl, ttls);
                self.servers.set_clock_offset(index, offset)?;
                self.log.fault(called(index), &state);
                state
            }
            ServerFault::Kill => {
                let Ok(_busy) = node.process.try_lock() else { return Ok(None) };
                server.kill()?;
                self.log.fault(called(index), "is killed");
                sleep(time).await;
                // It may not become ready before another fault ends.
                match timeout(COMMAND_TIMEOUT, server.restart(Data::Kept)).await {
                    Ok(Ok(()) | Err(ServerError::NotReady { .. })) | Err(_) => {}
                    Ok(Err(error)) => return Err(error.into()),
                }
                if was_primary {
                    attempt(self.servers.restore_primary(index)).await?;
                }
                self.log.fault(called(index), Fault::WORKS);
                format!("is killed, and restarted after {time:.1?}")
            }
            ServerFault::Pause => {
                let Ok(_busy) = node.process.try_lock() else { return Ok(None) };
                server.stop()?;
                self.log.fault(called(index), "is paused");
                sleep(time).await;
                self.log.fault(called(index), Fault::WORKS);
                server.continue_()?;
                format!("is paused for {time:.1?}")
            }
            ServerFault::PeerPartition | ServerFault::Partition => {
                let Ok(_busy) = self.partition.try_lock() else { return Ok(None) };
                let is_cut = matches!(attempt(self.servers.set_partitioned(index, true)).await, Ok(Some(())));
                let peers = if self.servers.leader_says().is_some() { "the other servers" } else { "replication" };
                let from = match (fault == ServerFault::Partition, is_cut) {
                    (true, true) => format!("the clients and {peers}"),
                    (true, false) => "the clients".to_owned(),
                    (false, true) => peers.to_owned(),
                    (false, false) => {
                        // A paused server runs the command when it resumes.
                        let _ = attempt(self.servers.set_partitioned(index, false)).await;
                        return Ok(None);
                    }
                };
                if fault == ServerFault::Partition {
                    node.relay.black_hole();
                }
                let link = format!("the network of {}", called(index));
                self.log.fault(&link, format!("is partitioned from {from}"));
                sleep(time).await;
                self.log.fault(link, Fault::WORKS);
                node.relay.heal();
                let _ = attempt(self.servers.set_partitioned(index, false)).await;
                format!("is partitioned from {from} for {time:.1?}")
            }
        };
        let role = if was_primary && lock(&self.roles).shards > 0 { " (leader)" } else { "" };
        Ok(Some(Injected { target: index, was_primary, description: format!("{}{role} {state}", called(index)) }))
    }

    /// Promotes another server, after killing the leader if it `crashes`. Returns `None` if that is skipped.
    pub(super) async fn fail_over(&self, crashes: bool) -> Played<Option<Injected>> {
        let target = lock(&self.roles).leader();
        let start = Clock::system().now();
        let description = if self.servers.replaces_leader() {
            if crashes {
                return Ok(None);
            }
            // After a timeout, it may still take effect.
            let is_confirmed = attempt(self.servers.hand_over()).await?.is_some();
            if is_confirmed { "planned failover" } else { "planned failover, which is not confirmed" }
        } else {
            if !self.servers.has_standby() || self.is_promoted.swap(true, Ordering::Relaxed) {
                return Ok(None);
            }
            self.promote_replica(crashes).await?;
            if crashes { "the primary is killed, and its replica is promoted" } else { "planned failover" }
        };
        let of = "an operator".to_owned();
        self.log.tell(Line::Fault(Fault { at: start, of: of.clone(), state: "starts a failover".to_owned() }));
        self.log.fault(of, Fault::DONE);
        Ok(Some(Injected { target, was_primary: true, description: description.to_owned() }))
    }

    /// Promotes the second server, once that is running.
    async fn promote_replica(&self, primary_crashes: bool) -> Played {
        if primary_crashes {
            // It stays dead, so it gets no other fault.
            std::mem::forget(self.nodes[0].process.lock().await);
            self.servers.kill(0)?;
            self.log.fault(called(0), "is killed");
        }
        let _running = self.nodes[1].process.lock().await;
        let endpoints = timeout(PROMOTION_TIMEOUT, async {
            loop {
                match self.servers.hand_over().await {
                    Ok(endpoints) => return endpoints,
                    // It is still starting.
                    Err(_) => sleep(POLL_INTERVAL).await,
                }
            }
        });
        if let Some(endpoints) = endpoints.await.map_err(|_| Trouble::Endless(PROMOTION_TIMEOUT))? {
            *lock(&self.endpoints) = endpoints;
        }
        // The next fault may come before the next poll.
        self.record_roles(&[Some(!primary_crashes), Some(true)], Clock::system().now());
        Ok(())
    }

    /// Migrates slots for about `time`. Returns `None` if that is skipped.
    pub(super) async fn migrate_slots(&self, time: Duration) -> Option<Injected> {
        if lock(&self.roles).shards < 2 || self.is_migrating.swap(true, Ordering::Relaxed) {
            return None;
        }
        let of = "a slot migration".to_owned();
        let start = Fault { at: Clock::system().now(), of: of.clone(), state: "starts".to_owned() };
        // One that a failover interrupts stays unfinished, as it would until an operator repairs it.
        if let Ok(result) = timeout(time + COMMAND_TIMEOUT, self.servers.migrate_slots(time)).await {
            self.is_migrating.store(false, Ordering::Relaxed);
            result.ok()?;
            self.log.fault(of, Fault::DONE);
        }
        self.log.tell(Line::Fault(start));
        Some(Injected { target: 0, was_primary: false, description: format!("slots migrate for {time:.1?}") })
    }

    /// Returns whether slots are migrating.
    pub(super) fn is_migrating(&self) -> bool {
        self.is_migrating.load(Ordering::Relaxed)
    }
}

/// Returns whether each server considers itself a primary, if it responds within `limit`.
async fn poll_roles(servers: &dyn Servers, limit: Duration) -> Vec<Option<bool>> {
    let Some(probe) = servers.primary_probe() else { return Vec::new() };
    let data_servers = servers.all().iter().take(servers.data_servers());
    join_all(data_servers.map(async |server| timeout(limit, probe.succeeds(server.address())).await.ok())).await
}

/// Runs a command that may fail or hang because of another fault, and returns its result if it has one.
async fn attempt<T>(command: impl Future<Output = Played<T>>) -> Played<Option<T>> {
    match timeout(COMMAND_TIMEOUT, command).await {
        Ok(Err(unsupported @ Trouble::NotApplicable(_))) => Err(unsupported),
        result => Ok(result.ok().and_then(Result::ok)),
    }
}
