//! How the clients delay each other without a fault: in a service's queue, and by conflicting writes.
use std::collections::BTreeMap;
use std::time::Duration;

/// How many requests may be queued at a service without counting as a delay. The scenario's latency already includes
/// the time for that many.
pub(crate) const USUAL_QUEUE: u32 = 2;

/// lock-record's longest backoff after a conflict.
const CONFLICT_BACKOFF: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct Load {
    /// For each service, the time at which it will have handled all requests that have arrived so far.
    busy_until: [Duration; 2],
    /// For each host, the time until which an unusually long queue has delayed it.
    queued_until: BTreeMap<usize, Duration>,
    /// For each host, the time until which a write conflict has delayed it.
    conflicts_until: BTreeMap<usize, Duration>,
    /// For each record's name, the time at which each client last wrote the record.
    writes: BTreeMap<String, BTreeMap<usize, Duration>>,
}

impl Load {
    /// Queues a request from `host` that arrives at `now` and takes `time` to handle. Returns the time at which
    /// `service` will have handled it.
    pub(crate) fn enqueue(&mut self, host: usize, service: usize, now: Duration, time: Duration) -> Duration {
        let done_at = self.busy_until[service].max(now) + time;
        self.busy_until[service] = done_at;
        if done_at > now + time * USUAL_QUEUE {
            let until = self.queued_until.entry(host).or_default();
            *until = done_at.max(*until);
        }
        done_at
    }

    pub(crate) fn record_conflict(&mut self, host: usize, now: Duration) {
        self.conflicts_until.insert(host, now + CONFLICT_BACKOFF);
    }

    pub(crate) fn record_write(&mut self, name: &str, client: usize, now: Duration) {
        self.writes.entry(name.to_owned()).or_default().insert(client, now);
    }

    pub(crate) fn has_other_writer(&self, name: &str, client: usize, since: Duration) -> bool {
        let Some(writes) = self.writes.get(name) else { return false };
        writes.iter().any(|(writer, at)| *writer != client && *at >= since)
    }

    pub(crate) fn has_queued(&self, host: usize, since: Duration) -> bool {
        self.queued_until.get(&host).is_some_and(|until| *until >= since)
    }

    pub(crate) fn has_conflicted(&self, host: usize, since: Duration) -> bool {
        self.conflicts_until.get(&host).is_some_and(|until| *until >= since)
    }

    pub(crate) fn has_delayed(&self, host: usize, since: Duration) -> bool {
        self.has_queued(host, since) || self.has_conflicted(host, since)
    }
}
