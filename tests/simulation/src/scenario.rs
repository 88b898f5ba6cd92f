//! What a seed chooses before the run starts.
use std::fmt;
use std::time::Duration;

use lock_core::{Notice, TtlPer};
use lock_record::Properties;

use crate::faults::{Fault, Schedule};
use crate::load::USUAL_QUEUE;
use crate::seed::Family;

/// The longest backoff of a client, plus time for a few round trips.
const LONGEST_BACKOFF: Duration = Duration::from_millis(2100);

// The indexes of the two services of a migration.
pub(crate) const OLD_SERVICE: usize = 0;
pub(crate) const NEW_SERVICE: usize = 1;

/// What one operation of a task does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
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
    pub(crate) fn is_periodic(self) -> bool {
        matches!(self, Self::RunOncePer | Self::SucceedOncePer)
    }

    pub(crate) fn acquires(self) -> bool {
        !matches!(self, Self::Observer | Self::ForceRelease)
    }
}

/// How a service treats waiters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Queue {
    None,
    /// A FIFO queue. The service returns a `Place` for each queue entry and each grant.
    ByPlace,
    /// A FIFO queue. The service returns no `Place`, and identifies a claim by its owner ID.
    ByOwner,
}

/// A legal way for a service to behave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Behavior {
    pub(crate) queue: Queue,
    pub(crate) notice: Notice,
    pub(crate) ttl_per: TtlPer,
    pub(crate) halves_ttl: bool,
    pub(crate) extension_may_block: bool,
    /// The store's properties, if the service is a store for lock-record.
    pub(crate) store: Option<Properties>,
}

#[derive(Debug)]
pub(crate) struct Scenario {
    pub(crate) family: Family,
    /// The shortest TTL. The durations of the workload and of the faults are proportional to it.
    pub(crate) ttl: Duration,
    pub(crate) op_timeout: Duration,
    /// The shortest time that a message takes from each host. The last entry is for the operator of a migration.
    pub(crate) distances: Vec<Duration>,
    /// How much longer a message can take without a fault.
    pub(crate) jitter: Duration,
    /// How long a service takes for one request. It handles one request at a time, so this limits its capacity.
    pub(crate) time_per_request: Duration,
    pub(crate) order_interval: Option<Duration>,
    /// The takeover delay of each host. Empty if the clients have none.
    pub(crate) takeover_delays: Vec<Duration>,
    /// The behavior of each service. If there are two, the run migrates from one to the other.
    pub(crate) services: Vec<Behavior>,
    pub(crate) hosts: usize,
    pub(crate) tasks_per_host: usize,
    pub(crate) lock_names: usize,
    pub(crate) kinds: Vec<Kind>,
    /// Whether tasks drop their futures, or stop polling them for a while.
    pub(crate) has_interruptions: bool,
    pub(crate) faults: Schedule,
}

impl Scenario {
    /// Returns the longest time that a message takes without a fault. If this is zero, a call without a fault completes
    /// without yielding to other tasks.
    pub(crate) fn latency(&self) -> Duration {
        let farthest = self.distances.iter().max().copied().unwrap_or_default();
        farthest + self.jitter + self.time_per_request * USUAL_QUEUE
    }

    /// Returns how long a call takes without a fault. On a store, a call takes four round trips: it waits for the read
    /// and the write of an earlier batch, and then makes its own read and write.
    pub(crate) fn call_time(&self) -> Duration {
        let messages = if self.store().is_some() { 8 } else { 2 };
        self.latency() * messages
    }

    pub(crate) fn is_migration(&self) -> bool {
        self.services.len() > 1
    }

    pub(crate) fn has_takeover_delays(&self) -> bool {
        !self.takeover_delays.is_empty()
    }

    pub(crate) fn store(&self) -> Option<Properties> {
        self.services.iter().find_map(|service| service.store)
    }

    /// Returns by how much two readings of a service's clock can differ.
    pub(crate) fn clock_margin(&self) -> Duration {
        self.store().map_or(Duration::ZERO, |store| store.margin())
    }

    /// Returns whether the tasks of `host` run many short operations.
    pub(crate) fn is_in_crowd(&self, host: usize) -> bool {
        self.family == Family::Crowd && host > 0
    }

    /// Returns the longest TTL that a task requests.
    pub(crate) fn longest_ttl(&self) -> Duration {
        (self.ttl + self.clock_margin()) * 4
    }

    /// Returns the length of a periodic job's period.
    pub(crate) fn period_length(&self) -> Duration {
        Duration::from_secs(self.ttl.as_secs().max(1) * 2)
    }

    /// Returns the tolerance for time limits: how long a few calls take without a fault. It has to cover an acquire in
    /// a migration, which takes four round trips.
    pub(crate) fn slack(&self) -> Duration {
        self.call_time() * 12 + Duration::from_millis(5)
    }

    /// Returns how long a client needs after a fault to time out its calls and retry them.
    pub(crate) fn recovery_time(&self) -> Duration {
        self.op_timeout + LONGEST_BACKOFF
    }

    /// Returns how long it takes after a fault until the clients have recovered, and everything that the fault has left
    /// in a service has expired.
    pub(crate) fn settling_time(&self) -> Duration {
        self.recovery_time() + self.longest_ttl() + self.takeover_time()
    }

    /// Returns how long a takeover can last without a fault. A takeover that is cancelled also holds the lock for this
    /// long.
    pub(crate) fn takeover_time(&self) -> Duration {
        self.takeover_delays.iter().max().map_or(Duration::ZERO, |delay| *delay * 101 / 100 + self.slack())
    }

    /// Returns the longest TTL that `host` may request.
    pub(crate) fn ttl_limit(&self, host: usize) -> Duration {
        self.takeover_delays.get(host).copied().unwrap_or(Duration::MAX)
    }

    pub(crate) fn has_force_releases(&self) -> bool {
        let mut faults = self.faults.episodes.iter().map(|episode| episode.fault);
        self.kinds.contains(&Kind::ForceRelease)
            || faults.any(|fault| matches!(fault, Fault::ForceRelease | Fault::LostGrant))
    }

    /// Returns whether all services notify waiters and holders.
    pub(crate) fn has_notifications(&self) -> bool {
        self.services.iter().all(|service| service.notice == Notice::Push)
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { hosts, op_timeout, distances, jitter, time_per_request, .. } = self;
        write!(f, "{hosts} hosts, op_timeout {op_timeout:?}, distances {distances:?} + {jitter:?}")?;
        write!(f, ", {time_per_request:?} per request, takeover delays {:?}", self.takeover_delays)?;
        self.services.iter().enumerate().try_for_each(|(index, service)| write!(f, "\nservice {index}: {service:?}"))
    }
}
