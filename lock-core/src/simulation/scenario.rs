//! What a seed chooses before the run starts.
use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use super::faults::{Episode, Fault, Schedule};
use crate::{Notice, TtlPer};

/// The longest backoff of a client, with time for a few round trips.
const LONGEST_BACKOFF: Duration = Duration::from_millis(2100);

/// What one operation of a task does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Exclusive,
    Shared,
    Permit,
    Set,
    Election,
    Observer,
    RunOncePer,
    SucceedOncePer,
    ForceRelease,
}

impl Kind {
    pub(super) fn is_periodic(self) -> bool {
        matches!(self, Self::RunOncePer | Self::SucceedOncePer)
    }

    pub(super) fn acquires(self) -> bool {
        !matches!(self, Self::Observer | Self::ForceRelease)
    }
}

/// How a service treats waiters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queue {
    None,
    /// FIFO, and each entry and grant has a `Place`.
    ByPlace,
    /// FIFO, without places.
    ByOwner,
}

/// A legal way for a service to behave.
#[derive(Clone, Copy, Debug)]
pub(super) struct Behavior {
    pub(super) queue: Queue,
    pub(super) notice: Notice,
    pub(super) ttl_per: TtlPer,
    pub(super) halves_ttl: bool,
    pub(super) extension_may_block: bool,
}

#[derive(Debug)]
pub(super) struct Scenario {
    /// The shortest TTL. The durations of the workload and of the faults are proportional to it.
    pub(super) ttl: Duration,
    pub(super) op_timeout: Duration,
    /// The longest time that a message takes without a fault. If it is zero, such a call does not yield.
    pub(super) latency: Duration,
    /// Two services mean a migration.
    pub(super) services: Vec<Behavior>,
    pub(super) hosts: usize,
    pub(super) tasks_per_host: usize,
    pub(super) lock_names: usize,
    pub(super) kinds: Vec<Kind>,
    /// Whether tasks drop their futures, or stop polling them for a while.
    pub(super) has_interruptions: bool,
    pub(super) faults: Schedule,
}

impl Scenario {
    /// Each seed enables only some faults and operations, so that no kind always masks another.
    pub(super) fn new(rng: &mut Rng) -> Self {
        use Kind::{Election, Exclusive, Observer, Permit, RunOncePer, Set, Shared, SucceedOncePer};

        let ttl = Duration::from_millis(pick(rng, &[200, 200, 200, 1000, 1000, 1000, 3000, 3000, 10_000, 30_000]));
        let latency = Duration::from_millis(pick(rng, &[0, 1, 2]));
        let service_count = pick(rng, &[1, 1, 1, 1, 2]);
        let hosts = rng.usize(2..=3);
        let faults = subset(rng, &Fault::ALL);
        let mut kinds = subset(rng, &[Exclusive, Shared, Permit, Set, Election, Observer, RunOncePer, SucceedOncePer]);
        if faults.contains(&Fault::ForceRelease) {
            kinds.push(Kind::ForceRelease);
        }
        let count = pick(rng, &[0, 1, 2, 4, 4, 8, 8, 16]);
        let mut episodes = Vec::from_iter((0..count).map(|_| episode(rng, &faults, ttl, hosts, service_count)));
        episodes.sort_by_key(|episode| episode.start);
        Self {
            ttl,
            // The default TTL is six times the default timeout. No response may be overdue without a fault.
            op_timeout: pick(rng, &[Duration::from_secs(5), ttl, ttl / 6]).max(latency * 200),
            latency,
            services: Vec::from_iter((0..service_count).map(|_| behavior(rng))),
            hosts,
            tasks_per_host: pick(rng, &[1, 2, 2, 3]),
            lock_names: pick(rng, &[1, 2, 2, 3]),
            kinds,
            has_interruptions: rng.bool(),
            faults: Schedule(episodes),
        }
    }

    /// Returns the longest TTL that a task requests.
    pub(super) fn longest_ttl(&self) -> Duration {
        self.ttl * 4
    }

    /// Returns how long a few calls take without a fault. In a migration, an acquire has four round trips.
    pub(super) fn slack(&self) -> Duration {
        self.latency * 2 * 12 + Duration::from_millis(5)
    }

    /// Returns how long after a fault a client has timed out its calls and retried them.
    pub(super) fn recovery_time(&self) -> Duration {
        self.op_timeout + LONGEST_BACKOFF
    }

    /// Returns how long after a fault everything that it has left in a service has expired too.
    pub(super) fn settling_time(&self) -> Duration {
        self.recovery_time() + self.longest_ttl()
    }

    pub(super) fn has_force_releases(&self) -> bool {
        self.kinds.contains(&Kind::ForceRelease)
    }

    /// Returns whether all services notify waiters and holders.
    pub(super) fn has_notifications(&self) -> bool {
        self.services.iter().all(|service| service.notice == Notice::Push)
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { hosts, op_timeout, latency, .. } = self;
        write!(f, "{hosts} hosts, op_timeout {op_timeout:?}, latency up to {latency:?}")?;
        self.services.iter().enumerate().try_for_each(|(index, service)| write!(f, "\nservice {index}: {service:?}"))
    }
}

fn behavior(rng: &mut Rng) -> Behavior {
    Behavior {
        queue: pick(rng, &[Queue::None, Queue::ByPlace, Queue::ByOwner]),
        notice: pick(rng, &[Notice::Push, Notice::Push, Notice::Poll]),
        ttl_per: pick(rng, &[TtlPer::Claim, TtlPer::Claim, TtlPer::Session]),
        halves_ttl: chance(rng, 15),
        extension_may_block: chance(rng, 15),
    }
}

fn episode(rng: &mut Rng, faults: &[Fault], ttl: Duration, hosts: usize, services: usize) -> Episode {
    let fault = pick(rng, faults);
    let start = up_to(rng, ttl * 4);
    let length = if fault.is_instant() { Duration::ZERO } else { skewed(rng, ttl * 4) };
    let is_per_message = !(fault.is_instant() || fault.is_pause() || fault == Fault::Partition);
    let has_delay = matches!(fault, Fault::Reset | Fault::Delay | Fault::Duplicate | Fault::Refusal);
    let has_host = fault == Fault::Close || (!fault.is_pause() && fault != Fault::ForceRelease && chance(rng, 60));
    let episode = Episode {
        fault,
        host: has_host.then(|| rng.usize(..hosts)),
        service: (services > 1 && (is_per_message || fault == Fault::Partition) && rng.bool()).then(|| rng.usize(..2)),
        start,
        end: start + length,
        percent: if is_per_message { pick(rng, &[20, 50, 100]) } else { 100 },
        delay: if has_delay { skewed(rng, ttl * 4) } else { Duration::ZERO },
    };
    if !fault.is_instant() && chance(rng, 25) {
        // About the longest outage that a holder has to survive.
        let length = ttl * pick(rng, &[1, 2]) / 2 - Duration::from_millis(12);
        return Episode { end: start + length, percent: 100, delay: Duration::ZERO, ..episode };
    }
    episode
}

/// Returns at least one of `all`.
fn subset<T: Copy>(rng: &mut Rng, all: &[T]) -> Vec<T> {
    let mut chosen = all.to_vec();
    rng.shuffle(&mut chosen);
    chosen.truncate(pick(rng, &[1, 2, 3, 5, all.len()]));
    chosen
}

pub(super) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

pub(super) fn chance(rng: &mut Rng, percent: u8) -> bool {
    rng.u8(..100) < percent
}

/// Returns whole milliseconds, like tokio's timers, so that events often coincide.
pub(super) fn up_to(rng: &mut Rng, max: Duration) -> Duration {
    Duration::from_millis(rng.u64(..=max.as_millis() as u64))
}

/// Like [`up_to`], with more short durations.
pub(super) fn skewed(rng: &mut Rng, max: Duration) -> Duration {
    let divisor = pick(rng, &[1, 2, 4, 8, 64]);
    up_to(rng, max / divisor)
}
