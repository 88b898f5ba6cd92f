//! The faults of a run, as data. All times are measured from the start of the run.
use std::fmt;
use std::ops::Range;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The request never arrives, and the call never ends.
    LostRequest,
    /// The request takes effect, and the call never ends.
    LostResponse,
    /// The call fails immediately, and the request arrives later.
    Reset,
    /// The request or the response is delayed, so that other messages overtake it.
    Delay,
    /// The request arrives twice.
    Duplicate,
    /// The call fails without effect. The error may ask the client to wait before it retries.
    Refusal,
    /// The call fails with `Denied`.
    Rejection,
    /// The request takes effect, and the call fails with `Unexpected`.
    InvalidResponse,
    /// The backend panics, before or after it sends the request.
    Panic,
    /// Requests, responses and notifications wait for the end of the episode.
    Partition,
    LostNotification,
    SpuriousNotification,
    /// The machine is suspended: all clocks advance, but timers do not.
    Suspend,
    /// The process stalls: all clocks and timers advance, but no task runs.
    Stall,
    /// A service loses the grants of one lock. If a seed enables this fault, the clients also call `force_release`.
    ForceRelease,
    /// A host closes its client, and continues with a new one.
    Close,
    /// A host drains its client, and continues with a new one.
    Drain,
    /// A service loses the grants of a lock just after a client has received a grant, or has raised the lock's takeover
    /// mark.
    LostGrant,
    /// An acquire call is dropped, as if it had timed out. The other calls in its batch continue.
    Cancellation,
    /// A request for a takeover mark fails without effect. The other requests succeed, so the takeover keeps its lease.
    MarkRefusal,
}

impl Fault {
    /// The faults whose episodes start at a random time.
    pub(crate) const EPISODIC: [Self; 16] = [
        Self::LostRequest,
        Self::LostResponse,
        Self::Reset,
        Self::Delay,
        Self::Duplicate,
        Self::Refusal,
        Self::Rejection,
        Self::InvalidResponse,
        Self::Panic,
        Self::Partition,
        Self::LostNotification,
        Self::SpuriousNotification,
        Self::Suspend,
        Self::Stall,
        Self::ForceRelease,
        Self::Close,
    ];

    pub(crate) fn is_pause(self) -> bool {
        matches!(self, Self::Suspend | Self::Stall)
    }

    pub(crate) fn is_instant(self) -> bool {
        matches!(self, Self::ForceRelease | Self::Close | Self::Drain)
    }

    pub(crate) fn affects_requests(self) -> bool {
        let is_above_network = matches!(self, Self::LostGrant | Self::Cancellation | Self::MarkRefusal);
        !(self.affects_only_watches() || self.is_pause() || is_above_network)
    }

    pub(crate) fn affects_only_watches(self) -> bool {
        matches!(self, Self::LostNotification | Self::SpuriousNotification)
    }
}

/// A period in which one kind of fault occurs.
#[derive(Clone, Debug)]
pub(crate) struct Episode {
    pub(crate) fault: Fault,
    /// The affected host. `None` means all hosts.
    pub(crate) host: Option<usize>,
    /// The affected service. `None` means all services, of which a migration has two.
    pub(crate) service: Option<usize>,
    pub(crate) start: Duration,
    pub(crate) end: Duration,
    /// The percentage of the messages that the episode affects.
    pub(crate) percent: u8,
    /// The longest delay that the episode adds to a call.
    pub(crate) delay: Duration,
}

impl Episode {
    /// Returns an episode that affects all messages.
    pub(crate) fn everywhere(fault: Fault, Range { start, end }: Range<Duration>) -> Self {
        Self { fault, host: None, service: None, start, end, percent: 100, delay: Duration::ZERO }
    }

    /// Returns the time by which every message that the episode has delayed has arrived.
    pub(crate) fn drained_at(&self) -> Duration {
        self.end + self.delay
    }

    pub(crate) fn affects(&self, host: usize) -> bool {
        self.host.is_none_or(|affected| affected == host)
    }
}

impl fmt::Display for Episode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.fault)?;
        if let Some(host) = self.host {
            write!(f, " on host {host}")?;
        }
        if let Some(service) = self.service {
            write!(f, " at service {service}")?;
        }
        if !self.fault.is_instant() {
            write!(f, " until {:.3}", self.end.as_secs_f64())?;
        }
        if self.percent < 100 {
            write!(f, ", {} % of the messages", self.percent)?;
        }
        Ok(())
    }
}

/// The episodes of a run, sorted by start.
#[derive(Debug)]
pub(crate) struct Schedule {
    pub(crate) episodes: Vec<Episode>,
}

impl Schedule {
    /// Returns the episodes that are in effect on the link between `host` and `service`.
    pub(crate) fn active(&self, host: usize, service: usize, now: Duration) -> impl Iterator<Item = &Episode> {
        self.episodes.iter().filter(move |episode| {
            (episode.start..episode.end).contains(&now)
                && episode.affects(host)
                && episode.service.is_none_or(|affected| affected == service)
        })
    }

    /// Returns the episodes that may have delayed or failed something between `from` and `to`.
    pub(crate) fn between(&self, from: Duration, to: Duration) -> impl Iterator<Item = &Episode> {
        self.episodes
            .iter()
            .filter(move |episode| !episode.fault.is_instant() && episode.start <= to && episode.drained_at() >= from)
    }

    /// Returns the end of the last suspend or stall between `from` and `to`.
    pub(crate) fn last_pause(&self, from: Duration, to: Duration) -> Option<Duration> {
        self.between(from, to).filter(|episode| episode.fault.is_pause()).map(|episode| episode.end).max()
    }

    pub(crate) fn end(&self) -> Duration {
        self.episodes.iter().map(Episode::drained_at).max().unwrap_or_default()
    }
}
