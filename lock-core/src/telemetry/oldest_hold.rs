//! The age of the oldest held lock.
//!
//! All clients of a process record to the same series. For a count, each client can simply add its own share. The
//! oldest age is a maximum, so it needs a list of holds that all clients share.
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use metrics::{Gauge, Recorder};

use crate::base::{PerProcess, lock};
use crate::{BootTime, Clock, LockName};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SeriesId {
    recorder_address: usize,
    lock_label: Option<LockName>,
}

struct Hold {
    started: BootTime,
    age_gauge: AgeGauge,
}

/// The holds of a series, oldest first.
type Holds = BTreeMap<u64, Hold>;

type AllHolds = Mutex<BTreeMap<SeriesId, Holds>>;

static HOLDS: PerProcess<AllHolds> = PerProcess::new(|_| Mutex::default());

/// One client's handle of the gauge.
#[derive(Clone)]
pub(super) struct AgeGauge(Arc<Inner>);

struct Inner {
    gauge: Gauge,
    /// This process's value of `HOLDS`. It is cached here, since looking it up for each hold would take a system call.
    all: &'static AllHolds,
    series: SeriesId,
    client: u64,
    clock: Clock,
}

/// Keeps a hold in the list. Dropping the entry removes the hold.
pub(super) struct Entry {
    age_gauge: AgeGauge,
    number: u64,
}

impl AgeGauge {
    pub(super) fn new(
        gauge: Gauge,
        recorder: &dyn Recorder,
        name: Option<&LockName>,
        client: u64,
        clock: &Clock,
    ) -> Self {
        let series = SeriesId { recorder_address: std::ptr::from_ref(recorder).addr(), lock_label: name.cloned() };
        Self(Arc::new(Inner { gauge, all: HOLDS.get(), series, client, clock: clock.clone() }))
    }

    pub(super) fn insert(&self, started: BootTime) -> Entry {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let hold = Hold { started, age_gauge: self.clone() };
        lock(self.0.all).entry(self.0.series.clone()).or_default().insert(number, hold);
        Entry { age_gauge: self.clone(), number }
    }

    fn set_since(&self, started: BootTime) {
        self.0.gauge.set(self.0.clock.now().since(started));
    }
}

/// Updates the gauge of each series whose oldest hold belongs to `client`.
pub(super) fn refresh_ages(client: u64) {
    let all = lock(HOLDS.get());
    for holds in all.values() {
        let Some(oldest) = holds.values().next() else { continue };
        if oldest.age_gauge.0.client == client {
            oldest.age_gauge.set_since(oldest.started);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let inner = &self.age_gauge.0;
        let mut all = lock(inner.all);
        let Some(holds) = all.get_mut(&inner.series) else { return };
        holds.remove(&self.number);
        match holds.values().next() {
            Some(oldest) => oldest.age_gauge.set_since(oldest.started),
            None => {
                inner.gauge.set(0.0);
                all.remove(&inner.series);
            }
        }
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use crate::base::in_a_fork;
    use crate::{LockClient, MemoryBackend};

    #[test]
    fn a_fork_can_lock_although_the_list_of_holds_was_in_use() {
        in_a_fork::check(
            "the_list_of_holds_was_in_use",
            || super::lock(super::HOLDS.get()),
            || {
                let guard = LockClient::new(MemoryBackend::new()).lock("a").acquire_blocking().unwrap();
                guard.finish_blocking().unwrap();
            },
        );
    }
}
