//! Generates a schedule of faults from a seed. All times are multiples of the TTL, so the same schedule suits every
//! deployment.
use fastrand::Rng;
use lock_lab::Direction;

use crate::hazard::Hazard;

/// The number of worker processes that run at any time.
pub(super) const WORKERS: usize = 4;

/// The number of faults in a schedule. A deployment skips those that it does not support.
const STEPS: usize = 14;

/// How many values the `kind` argument of [`fault`] can have.
const KINDS: u8 = 23;

const KINDS_PER_ROUND: usize = 8;

/// The earliest start of a fault. By then, the workers hold locks.
const FIRST_START: f64 = 0.3;

const LAST_START: f64 = 3.0;

/// A fault, and when it is injected.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Step {
    pub(super) start: f64,
    pub(super) duration: f64,
    pub(super) fault: Fault,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    /// A fault of the worker at this index.
    Worker(usize, WorkerFault),
    /// A fault of the server whose index is this far from that of the current leader. The index is relative so that a
    /// replay hits the leader again, no matter which server has been elected.
    Server(usize, ServerFault),
    /// The primary crashes, and an operator promotes its replica.
    ManualFailover,
    PlannedFailover,
    SlotMigration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum WorkerFault {
    /// Another process replaces the worker afterwards.
    Kill,
    Pause,
    /// Partitions the worker from the servers in this bit mask.
    Partition(u8),
    OneWayPartition(Direction),
    /// Delays the traffic in one direction by this many TTLs.
    Delay(Direction, f64),
    ConnectionReset,
    /// Sets the worker's wall clock forward by this many TTLs, or back if the number is negative.
    ClockJump(f64),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ServerFault {
    /// The server is restarted afterwards.
    Kill,
    Pause,
    /// Partitions the server from the other servers, while clients still reach it.
    PeerPartition,
    /// Partitions the server from the other servers and from the clients.
    Partition,
    /// Sets the server's wall clock forward by this many TTLs, or back if the number is negative.
    ClockJump(f64),
}

impl Fault {
    /// Returns whether the fault is meant to cause `hazard`. Other faults can still lead to it, as a pause can lead to
    /// a failover.
    pub(super) fn aims_at(self, hazard: Hazard) -> bool {
        match hazard {
            Hazard::Restart => matches!(self, Self::Server(_, ServerFault::Kill)),
            Hazard::Failover => matches!(self, Self::ManualFailover | Self::PlannedFailover),
            Hazard::SplitBrain => matches!(self, Self::PlannedFailover),
            Hazard::PausedLeader => matches!(self, Self::Server(_, ServerFault::Pause)),
            Hazard::ClockForward => matches!(self, Self::Server(_, ServerFault::ClockJump(ttls)) if ttls > 0.0),
            Hazard::ClockSkew => matches!(self, Self::Server(_, ServerFault::ClockJump(_))),
            Hazard::ClientClockSkew => matches!(self, Self::Worker(_, WorkerFault::ClockJump(_))),
            Hazard::MajorityRestart | Hazard::FailoverInMigration | Hazard::UnreachableServer | Hazard::Restore => {
                false
            }
        }
    }
}

/// Returns the schedule of a round, in order of start.
pub(super) fn generate(seed: u64, round: u64) -> Vec<Step> {
    // Scramble the seed first, so that consecutive seeds share no schedules.
    let scrambled = Rng::with_seed(seed).u64(..);
    let mut rng = Rng::with_seed(scrambled.wrapping_add(round));
    // Each round uses only a few kinds of faults. Those kinds then overlap often, and no kind is crowded out by another
    // in every round.
    let kinds = rng.choose_multiple(0..KINDS, KINDS_PER_ROUND);
    let mut steps: Vec<Step> = Vec::new();
    for _ in 0..STEPS {
        let start = random_start(&steps, &mut rng);
        let duration = random_duration(&mut rng);
        let fault = fault(kinds[rng.usize(..kinds.len())], &mut rng);
        steps.push(Step { start: start.clamp(FIRST_START, LAST_START + 0.5), duration, fault });
    }
    steps.sort_by(|one, other| one.start.total_cmp(&other.start));
    steps
}

/// Returns a random start time. Half of all steps start near the start or the end of an `earlier` step, because faults
/// interact mostly at those moments.
fn random_start(earlier: &[Step], rng: &mut Rng) -> f64 {
    let Some(other) = rng.choice(earlier) else { return between(rng, FIRST_START, LAST_START) };
    let is_near_other = rng.bool();
    if !is_near_other {
        return between(rng, FIRST_START, LAST_START);
    }
    let anchor = if rng.bool() { other.start + other.duration } else { other.start };
    anchor + between(rng, -0.2, 0.2)
}

/// With equal probability, a fault is brief, lasts for a part of the TTL, or outlasts the TTL.
fn random_duration(rng: &mut Rng) -> f64 {
    match rng.u8(..3) {
        0 => between(rng, 0.0, 0.1),
        1 => between(rng, 0.1, 1.0),
        _ => between(rng, 1.0, 1.5),
    }
}

/// Returns `steps` in order of start, all moved earlier by the same amount, so that the first one starts at
/// `FIRST_START`.
pub(super) fn without_idle_start(steps: &[Step]) -> Vec<Step> {
    let earliest = steps.iter().map(|step| step.start).fold(f64::MAX, f64::min);
    let idle = earliest - FIRST_START;
    let mut steps = Vec::from_iter(steps.iter().map(|step| Step { start: step.start - idle, ..*step }));
    steps.sort_by(|one, other| one.start.total_cmp(&other.start));
    steps
}

/// Returns the fault that `kind` selects, with random parameters. Some faults are selected by several values of `kind`,
/// so that they occur more often.
fn fault(kind: u8, rng: &mut Rng) -> Fault {
    let worker = rng.usize(..WORKERS);
    let server = if rng.bool() { 0 } else { rng.usize(1..6) };
    let direction = if rng.bool() { Direction::ToServer } else { Direction::ToClient };
    let jump_size = between(rng, 0.5, 2.0);
    let is_backward = rng.u8(..3) == 0;
    let jump = if is_backward { -jump_size } else { jump_size };
    match kind {
        0 => Fault::Worker(worker, WorkerFault::Kill),
        1 | 2 => Fault::Worker(worker, WorkerFault::Pause),
        3 => Fault::Worker(worker, WorkerFault::Partition(u8::MAX)),
        4 | 5 => Fault::Worker(worker, WorkerFault::Partition(rng.u8(1..))),
        6 => Fault::Worker(worker, WorkerFault::OneWayPartition(direction)),
        7 => Fault::Worker(worker, WorkerFault::Delay(direction, between(rng, 0.02, 0.6))),
        8 => Fault::Worker(worker, WorkerFault::ConnectionReset),
        9 => Fault::Worker(worker, WorkerFault::ClockJump(jump)),
        10..=12 => Fault::Server(server, ServerFault::Kill),
        13..=15 => Fault::Server(server, ServerFault::Pause),
        16 | 17 => Fault::Server(server, ServerFault::PeerPartition),
        18 => Fault::Server(server, ServerFault::Partition),
        19 => Fault::Server(server, ServerFault::ClockJump(jump)),
        20 => Fault::ManualFailover,
        21 => Fault::PlannedFailover,
        _ => Fault::SlotMigration,
    }
}

fn between(rng: &mut Rng, low: f64, high: f64) -> f64 {
    low + rng.f64() * (high - low)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_and_a_round_select_one_schedule() {
        assert_eq!(generate(7, 1), generate(7, 1));
        assert_ne!(generate(7, 1), generate(7, 2));
        assert_ne!(generate(7, 2), generate(8, 1));
    }

    #[test]
    fn faults_overlap_and_some_outlast_the_ttl() {
        for round in 1..20 {
            let steps = generate(1, round);
            assert!(steps.windows(2).any(|pair| pair[1].start < pair[0].start + pair[0].duration));
        }
        let steps = Vec::from_iter((1..20).flat_map(|round| generate(1, round)));
        assert!(steps.iter().any(|step| step.fault == Fault::Server(0, ServerFault::Pause) && step.duration > 1.0));
    }
}
