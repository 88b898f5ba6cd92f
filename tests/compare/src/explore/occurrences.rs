//! Determines when each [`Hazard`] occurred, based on a round's faults and changes of leadership.
use std::collections::BTreeSet;
use std::time::Duration;

use super::incident::Incident;
use super::roles::Roles;
use super::schedule::{Fault, ServerFault, WorkerFault};
use crate::hazard::Hazard;
use crate::span::{NEVER, Span};

/// A paused server resumes before the end of its pause is recorded. This is the maximum time between the two.
const RESUME_MARGIN: Duration = Duration::from_secs(1);

/// A hazard, and when it occurred.
#[derive(Clone, Copy, Debug)]
pub(super) struct Occurrence {
    pub(super) hazard: Hazard,
    pub(super) span: Span,
}

/// The properties of a deployment that decide whether an incident is a hazard.
#[derive(Clone, Copy, Debug)]
pub(super) struct Topology {
    pub(super) servers: usize,
    pub(super) data_servers: usize,
    pub(super) waits_for_all_replicas: bool,
}

/// The restart of a primary, or the restart of a replica that is promoted later.
struct Restart {
    server: usize,
    span: Span,
}

/// The events that need more context to be classified: which hazards they cause depends on other events, or on the
/// topology.
#[derive(Default)]
struct Disruptions {
    restarts: Vec<Restart>,
    failovers: Vec<Span>,
    split_brains: Vec<Span>,
    migrations: Vec<Span>,
    clock_jumps: Vec<Span>,
}

/// Returns the hazards that occurred in a round.
pub(super) fn occurrences(incidents: &[Incident], roles: &Roles, topology: Topology, ttl: Duration) -> Vec<Occurrence> {
    let mut found = direct_hazards(incidents, roles);
    found.extend(Disruptions::collect(incidents, roles).hazards(topology, ttl));
    found
}

/// Returns the hazards that follow from a single incident.
fn direct_hazards(incidents: &[Incident], roles: &Roles) -> Vec<Occurrence> {
    let mut found = Vec::new();
    let mut add = |hazard, span| found.push(Occurrence { hazard, span });
    for Incident { step, injected, span } in incidents {
        if makes_a_server_unreachable(step.fault) {
            add(Hazard::UnreachableServer, *span);
        }
        match step.fault {
            Fault::Server(_, ServerFault::Pause) if injected.was_primary => {
                let was_replaced = roles.promotions.iter().any(|promotion| promotion.span.overlaps(*span));
                if was_replaced {
                    // This hazard never ends, because the old leader revokes leases in batches, and a later grant may
                    // reuse a lease that has yet to be revoked.
                    add(Hazard::PausedLeader, Span::new(span.end - RESUME_MARGIN, NEVER));
                }
            }
            Fault::Server(_, ServerFault::ClockJump(ttls)) if ttls > 0.0 && injected.was_primary => {
                add(Hazard::ClockForward, *span);
            }
            Fault::Worker(_, WorkerFault::ClockJump(_)) => add(Hazard::ClientClockSkew, Span::new(span.start, NEVER)),
            _ => {}
        }
    }
    found
}

impl Disruptions {
    fn collect(incidents: &[Incident], roles: &Roles) -> Self {
        let mut disruptions = Self {
            failovers: roles.promotions.iter().map(|promotion| promotion.span).collect(),
            split_brains: roles.splits.clone(),
            ..Self::default()
        };
        for incident in incidents {
            match incident.step.fault {
                Fault::Server(_, ServerFault::Kill) => {
                    if let Some(span) = span_as_primary(incident, roles) {
                        disruptions.restarts.push(Restart { server: incident.injected.target, span });
                    }
                }
                Fault::Server(_, ServerFault::ClockJump(_)) => {
                    disruptions.clock_jumps.extend(span_as_primary(incident, roles))
                }
                Fault::ManualFailover => disruptions.failovers.push(incident.span),
                Fault::PlannedFailover => {
                    disruptions.failovers.push(incident.span);
                    disruptions.split_brains.push(incident.span);
                }
                Fault::SlotMigration => disruptions.migrations.push(incident.span),
                _ => {}
            }
        }
        disruptions
    }

    fn hazards(&self, topology: Topology, ttl: Duration) -> Vec<Occurrence> {
        let mut found = Vec::new();
        let mut add = |hazard, span| found.push(Occurrence { hazard, span });
        for restart in &self.restarts {
            add(Hazard::Restart, restart.span);
            if 2 * self.recently_restarted_servers(restart, ttl) > topology.data_servers {
                add(Hazard::MajorityRestart, restart.span);
            }
        }

        for failover in &self.failovers {
            if self.migrations.iter().any(|migration| migration.overlaps(*failover)) {
                add(Hazard::FailoverInMigration, *failover);
            }
        }

        // Clock skew needs two events, in either order: a clock jumps, and another server process takes over the locks.
        // It takes effect at the later of the two.
        let restarts = self.restarts.iter().map(|restart| &restart.span);
        for takeover in restarts.chain(&self.failovers).chain(&self.split_brains).chain(&self.migrations) {
            for jump in &self.clock_jumps {
                add(Hazard::ClockSkew, Span::new(jump.start.max(takeover.start), jump.end.max(takeover.end)));
            }
        }

        if !topology.waits_for_all_replicas {
            for failover in &self.failovers {
                add(Hazard::Failover, *failover);
            }
            for split_brain in &self.split_brains {
                add(Hazard::SplitBrain, *split_brain);
            }
        }
        found
    }

    /// Counts the servers that were down at the start of `restart`, or within one TTL before it.
    fn recently_restarted_servers(&self, restart: &Restart, ttl: Duration) -> usize {
        let start = restart.span.start;
        let recent = self.restarts.iter().filter(|other| other.span.start <= start && start <= other.span.end + ttl);
        BTreeSet::from_iter(recent.map(|other| other.server)).len()
    }
}

/// Returns the span in which a server's fault affected a primary, or `None` if it never did. If the fault hit a
/// replica, the result is the span in which that replica was later promoted.
fn span_as_primary(incident: &Incident, roles: &Roles) -> Option<Span> {
    if incident.injected.was_primary {
        return Some(incident.span);
    }
    let promotion = roles
        .promotions
        .iter()
        .find(|promotion| promotion.server == incident.injected.target && incident.span.start <= promotion.span.end)?;
    Some(promotion.span)
}

fn makes_a_server_unreachable(fault: Fault) -> bool {
    match fault {
        Fault::Server(_, fault) => matches!(fault, ServerFault::Pause | ServerFault::Partition),
        Fault::Worker(_, fault) => !matches!(fault, WorkerFault::Kill | WorkerFault::Pause | WorkerFault::ClockJump(_)),
        _ => false,
    }
}
