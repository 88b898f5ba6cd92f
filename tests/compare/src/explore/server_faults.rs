//! Injects faults into the servers of a round.
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::internal::lock;
use lock_core::{BootTime, Clock};
use lock_lab::{Data, Relay, ServerError};
use tokio::time::{sleep, timeout};

use super::incident::{Injected, clock_jump};
use super::roles::{PolledRole, Roles, poll_roles};
use super::schedule::ServerFault;
use crate::deployments::{PRIMARY, REPLICA};
use crate::error::{TrialError, TrialResult};
use crate::servers::{Servers, server_name};
use crate::span::Span;
use crate::trial_log::{Fault, Line, TrialLog};

/// How often the servers' roles are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout for a command that is sent to a server. It is needed because another fault may have paused or killed
/// that server.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);

const PROMOTION_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Service {
    servers: Box<dyn Servers>,
    log: TrialLog,
    nodes: Vec<Node>,
    /// The addresses of the servers that clients should currently use.
    endpoints: Mutex<Vec<SocketAddr>>,
    roles: Mutex<Roles>,
    /// Whether an operator has promoted the replica. That can happen only once.
    is_promoted: AtomicBool,
    /// Locked during a partition. Any other partition is skipped meanwhile.
    partition: tokio::sync::Mutex<()>,
    is_migrating: AtomicBool,
}

struct Node {
    /// Carries the traffic between all clients and this server.
    relay: Relay,
    clock_offset: AtomicI64,
    /// Locked while the server is dead or paused.
    process: tokio::sync::Mutex<()>,
}

/// The server that a fault is injected into.
#[derive(Clone, Copy)]
pub(super) struct Target {
    index: usize,
    pub(super) is_primary: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Failover {
    /// The old primary is killed first.
    AfterCrash,
    /// The old primary keeps running.
    Planned,
}

impl Service {
    pub(super) async fn new(servers: Box<dyn Servers>, log: &TrialLog) -> TrialResult<Self> {
        let relays =
            try_join_all((0..servers.all().len()).map(|index| Relay::to(servers.client_address(index)))).await?;
        let node = |relay| Node { relay, clock_offset: 0.into(), process: Default::default() };
        let responses = poll_roles(&*servers, COMMAND_TIMEOUT).await;
        Ok(Self {
            log: log.clone(),
            nodes: relays.into_iter().map(node).collect(),
            endpoints: servers.addresses().into(),
            roles: Roles::new(&responses).into(),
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
        let index_of = |endpoint: &SocketAddr| {
            (0..self.nodes.len()).find(|index| self.servers.client_address(*index) == *endpoint)
        };
        lock(&self.endpoints).iter().filter_map(index_of).map(|index| self.nodes[index].relay.address()).collect()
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

    fn record_roles(&self, responses: &[PolledRole], since: BootTime) {
        if let Some(promoted) = lock(&self.roles).update(responses, Span::new(since, Clock::system().now())) {
            self.log.fault("the leader", format!("changes to {}", server_name(promoted)));
        }
    }

    /// Selects the target of `fault`: the server that comes `offset` places after the leader, wrapping around among the
    /// servers that `fault` applies to. Returns `None` if `fault` applies to no server.
    pub(super) fn target(&self, offset: usize, fault: ServerFault) -> Option<Target> {
        let count = match fault {
            ServerFault::Kill | ServerFault::Pause => self.nodes.len(),
            _ => self.servers.data_servers(),
        };
        let roles = lock(&self.roles);
        let index = (roles.leader() + offset).checked_rem(count)?;
        Some(Target { index, is_primary: roles.is_primary(index) })
    }

    /// Injects a fault, and ends it after `time`. Returns `None` if the fault is skipped.
    pub(super) async fn inject(
        &self,
        target: Target,
        fault: ServerFault,
        time: Duration,
        ttl: Duration,
    ) -> TrialResult<Option<Injected>> {
        let Target { index, is_primary } = target;
        let node = &self.nodes[index];
        let state = match fault {
            ServerFault::ClockJump(ttls) => {
                let jump = clock_jump(&node.clock_offset, ttl, ttls);
                self.servers.set_clock_offset(index, jump.new_offset)?;
                self.log.fault(server_name(index), &jump.description);
                jump.description
            }
            ServerFault::Kill => {
                let Ok(_busy) = node.process.try_lock() else { return Ok(None) };
                self.kill_for(target, time).await?;
                format!("is killed, and restarted after {time:.1?}")
            }
            ServerFault::Pause => {
                let Ok(_busy) = node.process.try_lock() else { return Ok(None) };
                self.pause_for(index, time).await?;
                format!("is paused for {time:.1?}")
            }
            ServerFault::PeerPartition | ServerFault::Partition => {
                let Ok(_busy) = self.partition.try_lock() else { return Ok(None) };
                let Some(from) = self.partition_for(index, fault, time).await else { return Ok(None) };
                format!("is partitioned from {from} for {time:.1?}")
            }
        };
        let role = if is_primary && lock(&self.roles).shards > 0 { " (leader)" } else { "" };
        let description = format!("{}{role} {state}", server_name(index));
        Ok(Some(Injected { target: index, was_primary: is_primary, description }))
    }

    async fn kill_for(&self, target: Target, time: Duration) -> TrialResult {
        let server = &self.servers.all()[target.index];
        server.kill()?;
        self.log.fault(server_name(target.index), "is killed");
        sleep(time).await;

        // The server may not become ready before another fault ends, so a timeout is not an error.
        let restarted = timeout(COMMAND_TIMEOUT, server.restart(Data::Kept)).await.unwrap_or(Ok(()));
        match restarted {
            Ok(()) | Err(ServerError::NotReady { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        if target.is_primary {
            try_command(self.servers.restore_primary(target.index)).await?;
        }
        self.log.fault(server_name(target.index), Fault::WORKS);
        Ok(())
    }

    async fn pause_for(&self, index: usize, time: Duration) -> TrialResult {
        let server = &self.servers.all()[index];
        server.stop()?;
        self.log.fault(server_name(index), "is paused");
        sleep(time).await;
        self.log.fault(server_name(index), Fault::WORKS);
        Ok(server.continue_()?)
    }

    /// Partitions a server for `time`. Returns what it was partitioned from, or `None` if no partition took effect.
    async fn partition_for(&self, index: usize, fault: ServerFault, time: Duration) -> Option<String> {
        let relay = &self.nodes[index].relay;
        let are_peers_blocked = try_command(self.servers.set_partitioned(index, true)).await.unwrap_or(false);
        let mut blocked = Vec::new();
        if fault == ServerFault::Partition {
            relay.black_hole();
            blocked.push("the clients");
        }
        if are_peers_blocked {
            blocked.push(if self.servers.is_consensus_group() { "the other servers" } else { "replication" });
        }
        if blocked.is_empty() {
            // The partition command failed or timed out. Undo it anyway, because a paused server still runs the command
            // when it resumes.
            let _ = try_command(self.servers.set_partitioned(index, false)).await;
            return None;
        }

        let from = blocked.join(" and ");
        let network = format!("the network of {}", server_name(index));
        self.log.fault(&network, format!("is partitioned from {from}"));
        sleep(time).await;
        self.log.fault(network, Fault::WORKS);
        relay.heal();
        let _ = try_command(self.servers.set_partitioned(index, false)).await;
        Some(from)
    }

    /// Promotes another server, as an operator would. Returns `None` if the failover is skipped.
    pub(super) async fn fail_over(&self, failover: Failover) -> TrialResult<Option<Injected>> {
        let target = lock(&self.roles).leader();
        let start = Clock::system().now();
        let primary_crashes = failover == Failover::AfterCrash;
        let description = if self.servers.replaces_leader() {
            if primary_crashes {
                // No operator is needed: this deployment replaces a crashed leader by itself.
                return Ok(None);
            }
            // Record the failover even if the command times out, because it may still take effect.
            let is_confirmed = try_command(self.servers.hand_over()).await?;
            if is_confirmed { "planned failover" } else { "planned failover, which is not confirmed" }
        } else if self.servers.has_standby() {
            let was_promoted = self.is_promoted.swap(true, Ordering::Relaxed);
            if was_promoted {
                return Ok(None);
            }
            self.promote_replica(primary_crashes).await?;
            if primary_crashes { "the primary is killed, and its replica is promoted" } else { "planned failover" }
        } else {
            return Ok(None);
        };

        let actor = "an operator";
        self.log.record(Line::Fault(Fault { at: start, of: actor.to_owned(), state: "starts a failover".to_owned() }));
        self.log.fault(actor, Fault::DONE);
        Ok(Some(Injected { target, was_primary: true, description: description.to_owned() }))
    }

    /// Waits until the replica is running, and promotes it. If `primary_crashes`, kills the primary first.
    async fn promote_replica(&self, primary_crashes: bool) -> TrialResult {
        if primary_crashes {
            // The primary is never restarted. Keep its mutex locked, so that later kills and pauses are skipped.
            std::mem::forget(self.nodes[PRIMARY].process.lock().await);
            self.servers.kill(PRIMARY)?;
            self.log.fault(server_name(PRIMARY), "is killed");
        }
        let _running = self.nodes[REPLICA].process.lock().await;
        let promotion = timeout(PROMOTION_TIMEOUT, async {
            loop {
                match self.servers.hand_over().await {
                    Ok(endpoints) => return endpoints,
                    // The replica is still starting.
                    Err(_) => sleep(POLL_INTERVAL).await,
                }
            }
        });
        if let Some(endpoints) = promotion.await.map_err(|_| TrialError::timed_out(PROMOTION_TIMEOUT))? {
            *lock(&self.endpoints) = endpoints;
        }
        // Record the new roles now, because the next fault may start before the next poll.
        let old_primary = if primary_crashes { PolledRole::NotPrimary } else { PolledRole::Primary };
        self.record_roles(&[old_primary, PolledRole::Primary], Clock::system().now());
        Ok(())
    }

    /// Migrates slots for about `time`. Returns `None` if the migration is skipped.
    pub(super) async fn migrate_slots(&self, time: Duration) -> Option<Injected> {
        if lock(&self.roles).shards < 2 {
            return None;
        }
        let was_migrating = self.is_migrating.swap(true, Ordering::Relaxed);
        if was_migrating {
            return None;
        }

        let component = "a slot migration";
        let start_event = Fault { at: Clock::system().now(), of: component.to_owned(), state: "starts".to_owned() };
        // If a failover interrupts the migration, the call below times out and `is_migrating` stays set. The migration
        // remains unfinished, as it would in production until an operator repairs it.
        if let Ok(result) = timeout(time + COMMAND_TIMEOUT, self.servers.migrate_slots(time)).await {
            self.is_migrating.store(false, Ordering::Relaxed);
            if result.is_err() {
                return None;
            }
            self.log.fault(component, Fault::DONE);
        }
        // The start is logged only now, so that a skipped migration leaves no line in the log.
        self.log.record(Line::Fault(start_event));
        Some(Injected { target: 0, was_primary: false, description: format!("slots migrate for {time:.1?}") })
    }

    /// Returns whether slots are migrating.
    pub(super) fn is_migrating(&self) -> bool {
        self.is_migrating.load(Ordering::Relaxed)
    }
}

/// Runs a command that may fail or hang because of another fault, and returns whether it succeeded. Fails only if the
/// deployment does not support the command.
async fn try_command<T>(command: impl Future<Output = TrialResult<T>>) -> TrialResult<bool> {
    let Ok(result) = timeout(COMMAND_TIMEOUT, command).await else { return Ok(false) };
    match result {
        Ok(_) => Ok(true),
        Err(unsupported @ TrialError::NotApplicable(_)) => Err(unsupported),
        Err(_) => Ok(false),
    }
}
