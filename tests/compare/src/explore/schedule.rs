//! The faults that a seed selects. Times are multiples of the TTL, so a schedule suits every deployment.
use fastrand::Rng;
use lock_lab::Direction;

/// The number of worker processes that run at any time.
pub(super) const WORKERS: usize = 4;

/// The number of faults in a schedule. A deployment skips those that it does not support.
const STEPS: usize = 14;

/// The range of the numbers that select a [`fault`].
const KINDS: u8 = 23;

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
    /// For the worker at this index.
    Worker(usize, WorkerFault),
    /// For the server this many places after the current leader. So a replay finds the leader wherever it is.
    Server(usize, ServerFault),
    /// The primary crashes, and an operator promotes its replica.
    ManualFailover,
    PlannedFailover,
    SlotMigration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum WorkerFault {
    /// Another process replaces it afterwards.
    Kill,
    Pause,
    /// From the servers whose bits are set.
    Partition(u8),
    OneWayPartition(Direction),
    Delay(Direction, f64),
    ConnectionReset,
    ClockJump(f64),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ServerFault {
    /// It is restarted afterwards.
    Kill,
    Pause,
    /// From the other servers, while clients still reach it.
    PeerPartition,
    /// From the other servers and from the clients.
    Partition,
    ClockJump(f64),
}

/// Returns the schedule of a round, in order of start.
pub(super) fn generate(seed: u64, round: u64) -> Vec<Step> {
    let mut rng = Rng::with_seed(Rng::with_seed(seed).u64(..).wrapping_add(round));
    // Each round has only some kinds of faults, so that those combine often and no kind always crowds out another.
    let kinds = rng.choose_multiple(0..KINDS, 8);
    let mut steps: Vec<Step> = Vec::new();
    for _ in 0..STEPS {
        // Faults interact mostly when one begins or ends.
        let start = match rng.choice(&steps).filter(|_| rng.bool()) {
            Some(other) => other.start + f64::from(rng.bool()) * other.duration + between(&mut rng, -0.2, 0.2),
            None => between(&mut rng, FIRST_START, LAST_START),
        };
        let duration = match rng.u8(..3) {
            0 => between(&mut rng, 0.0, 0.1),
            1 => between(&mut rng, 0.1, 1.0),
            _ => between(&mut rng, 1.0, 1.5),
        };
        let fault = fault(kinds[rng.usize(..kinds.len())], &mut rng);
        steps.push(Step { start: start.clamp(FIRST_START, LAST_START + 0.5), duration, fault });
    }
    steps.sort_by(|one, other| one.start.total_cmp(&other.start));
    steps
}

/// Returns `steps` in order, moved so that the first one starts as early as possible.
pub(super) fn without_idle_start(steps: &[Step]) -> Vec<Step> {
    let idle = steps.iter().map(|step| step.start).fold(f64::MAX, f64::min) - FIRST_START;
    let mut steps = Vec::from_iter(steps.iter().map(|step| Step { start: step.start - idle, ..*step }));
    steps.sort_by(|one, other| one.start.total_cmp(&other.start));
    steps
}

fn fault(kind: u8, rng: &mut Rng) -> Fault {
    let worker = rng.usize(..WORKERS);
    let server = if rng.bool() { 0 } else { rng.usize(1..6) };
    let direction = if rng.bool() { Direction::ToServer } else { Direction::ToClient };
    let jump = between(rng, 0.5, 2.0) * if rng.u8(..3) == 0 { -1.0 } else { 1.0 };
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
