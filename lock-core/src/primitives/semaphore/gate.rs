//! The gate: the lock for which the waiters of a semaphore queue.
//!
//! Clients may disagree about the number of permits, which this module calls a client's limit. The gate's holder tries
//! only the slots below its own limit. It shows that limit in the gate's label, so that waiters with a higher limit can
//! use the remaining slots.
//!
//! A free permit needs only a read of the gate, since the gate's writes would double its cost on ZooKeeper.
use std::time::Duration;

use super::slot_locks::Slots;
use crate::base::jitter;
use crate::client::LABEL_MAX;
use crate::lease::HoldOptions;
use crate::{Holder, Lock, Mode, TtlPer};

/// The gate's maximum TTL, which limits how long a paused or killed waiter delays the others.
const TTL: Duration = Duration::from_secs(6);

/// How long a waiter queues before it first reads the limit of the gate's holder. Most short waits end sooner, and so
/// never send that request.
const FIRST_READ: Duration = Duration::from_millis(100);

/// The time between later reads of that limit.
const READ_INTERVAL: Duration = Duration::from_secs(2);

/// How many slots a waiter reads at a time, if the holder states no limit.
const SAMPLE: usize = 8;

/// How long a waiter leaves a free slot to the gate's holder. It is long enough for the holder to find that slot by
/// polling, without a notification.
const SWEEP_TIME: Duration = Duration::from_millis(2500);

/// Returns the lock that is the gate of `slots`.
pub(super) fn lock(slots: &Slots) -> Lock {
    let name = slots.template.name();
    let mut gate = slots.template.renamed(match slots.first {
        0 => format!("{name}/gate"),
        first => format!("{name}/gate/{first}"),
    });
    gate.options.hold = HoldOptions::default();
    // The released format has no limit in the label of a waiter with one permit.
    if slots.count > 1 {
        let mut label = format!("[{} permits]", slots.count);
        if let Some(own) = &gate.options.label {
            label.push(' ');
            label.push_str(own);
        }
        while label.len() > LABEL_MAX {
            label.pop();
        }
        gate.options.label = Some(label);
    }
    let capabilities = slots.template.client.capabilities();
    // Shorten the gate's TTL only if each claim has its own TTL. If TTLs belong to sessions, a shorter TTL would need a
    // second session.
    if capabilities.ttl_per == TtlPer::Claim {
        gate.options.ttl = Some(gate.options.ttl().min(TTL).max(capabilities.ttl_min));
    }
    gate
}

/// Waits until the gate's holder is known to have a lower limit than `slots`, and returns the first slot that the
/// holder may not try.
///
/// A holder that states no limit counts as having a single slot, once it has left another one free for `SWEEP_TIME`.
pub(super) async fn first_untried(slots: &Slots) -> usize {
    loop {
        let (holder, slot) = match read_until_lower_limit(slots).await {
            Reading::Limit(limit) => return limit,
            Reading::FreeSlot { holder, slot } => (holder, slot),
        };
        // The client's other tasks read the gate meanwhile, so that these waits do not add up.
        sleep(slots, SWEEP_TIME).await;
        let Ok(Some(current)) = lock(slots).inspect().await else { continue };
        if limit_of(&current).is_some() {
            continue;
        }
        // The gate may have changed hands, and other waiters may have acquired `slot`.
        let sample = (slots.first + 1..=slot).rev().take(SAMPLE);
        if current.owner == holder || free_slot(slots, sample).await.is_some() {
            return slots.first + 1;
        }
    }
}

/// A sign that the gate's holder has a lower limit.
enum Reading {
    Limit(usize),
    /// The holder, which has this owner ID, states no limit, and `slot` is free.
    FreeSlot {
        holder: String,
        slot: usize,
    },
}

async fn read_until_lower_limit(slots: &Slots) -> Reading {
    let context = slots.template.client.context();
    // `readers` is never acquired: it only names a queue within the client. Only the task at the front of that queue
    // reads the gate, so that the load on the service does not grow with the number of waiting tasks.
    let readers = slots.template.renamed(format!("{}/gate/r{}", slots.template.name(), slots.count));
    let turn = context.queues.join(&readers.valid_name().expect("the semaphore's name was checked"), Mode::Exclusive);
    turn.reach_front().await;
    let gate = lock(slots);
    // The slots to sample, highest first. Each sample continues where the previous one stopped.
    let mut candidates = (slots.first + 1..slots.count).rev().cycle();
    let mut delay = FIRST_READ;
    loop {
        sleep(slots, delay).await;
        delay = jitter(READ_INTERVAL, fastrand::f32());
        // Ignore an error here: the concurrent wait for the gate reports an outage.
        let Ok(Some(holder)) = gate.inspect().await else { continue };
        match limit_of(&holder) {
            Some(limit) if (slots.first + 1..slots.count).contains(&limit) => return Reading::Limit(limit),
            Some(_) => {}
            None => {
                let sample = candidates.by_ref().take(SAMPLE.min(slots.count - slots.first - 1));
                if let Some(slot) = free_slot(slots, sample).await {
                    return Reading::FreeSlot { holder: holder.owner, slot };
                }
            }
        }
    }
}

async fn sleep(slots: &Slots, time: Duration) {
    let clock = &slots.template.client.context().clock;
    clock.sleep_until(clock.now() + time).await;
}

/// Parses the limit from a label with `[N permits]`, which may follow the marker of a migration. Returns `None` if the
/// label states no limit, as with a limit of one, or a client built from commit 98077d3.
fn limit_of(holder: &Holder) -> Option<usize> {
    let label = holder.label.as_deref()?;
    let (before_unit, _) = label.split_once(" permits]")?;
    let (_, limit) = before_unit.rsplit_once('[')?;
    limit.parse().ok()
}

/// Returns a free slot of the `sample` that may lie beyond the limit of the gate's holder, or `None` if there is none
/// or a request fails.
///
/// It also returns `None` if the lowest slot is free too. Every limit includes the lowest slot, so the holder's limit
/// cannot then be the reason why slots are free.
async fn free_slot(slots: &Slots, sample: impl Iterator<Item = usize>) -> Option<usize> {
    for slot in sample {
        let holder = slots.lock(slot).inspect().await.ok()?;
        if holder.is_none() {
            let lowest_holder = slots.lock(slots.first).inspect().await.ok()?;
            return if lowest_holder.is_some() { Some(slot) } else { None };
        }
    }
    None
}
