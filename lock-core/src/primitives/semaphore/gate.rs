//! The lock for which the waiters of a semaphore queue. Its holder tries only the slots below its own limit, and shows
//! that limit in its label, so that waiters with a higher one can use the other slots.
use std::time::Duration;

use super::slot_locks::Slots;
use crate::client::LABEL_MAX;
use crate::lease::HoldOptions;
use crate::util::jitter;
use crate::{Holder, Lock, Mode, TtlPer};

/// The gate's maximum TTL, which limits how long a paused or killed waiter delays the others.
const TTL: Duration = Duration::from_secs(6);

/// How long a waiter queues before it first reads the holder's limit. Most short waits then need no such request.
const FIRST_READ: Duration = Duration::from_millis(100);

const READ_INTERVAL: Duration = Duration::from_secs(2);

/// How many slots a waiter reads at a time, if the holder states no limit.
const SAMPLE: usize = 8;

/// Longer than the gate's holder takes to find a free slot without a notification.
const SWEEP_TIME: Duration = Duration::from_millis(2500);

pub(super) fn lock(slots: &Slots) -> Lock {
    let name = slots.template.name();
    let mut gate = slots.template.renamed(match slots.first {
        0 => format!("{name}/gate"),
        first => format!("{name}/gate/{first}"),
    });
    gate.options.hold = HoldOptions::default();
    if slots.count > 1 {
        let mut label = format!("[{} permits]", slots.count);
        label.extend(gate.options.label.iter().flat_map(|own| [" ", own]));
        while label.len() > LABEL_MAX {
            label.pop();
        }
        gate.options.label = Some(label);
    }
    let capabilities = slots.template.client.capabilities();
    // If TTLs belong to sessions, a shorter one would need a second session.
    if capabilities.ttl_per == TtlPer::Claim {
        gate.options.ttl = Some(gate.options.ttl().min(TTL).max(capabilities.ttl_min));
    }
    gate
}

/// What the gate's holder leaves to a waiter with a higher limit.
pub(super) enum Untried {
    /// The slots from its limit on.
    From(usize),
    /// A slot that has stayed free, although the holder would have found it by now.
    Slot(usize),
}

/// Waits until the gate's holder is known to have a lower limit than `slots`.
pub(super) async fn untried(slots: &Slots) -> Untried {
    let context = slots.template.client.context();
    let sleep = |delay| context.clock.sleep_until(context.clock.now() + delay);
    // This queue exists only within the client. Its tasks take turns, so that the load does not grow with their number.
    let readers = slots.template.renamed(format!("{}/gate/r{}", slots.template.name(), slots.count));
    let turn = context.queues.join(&readers.valid_name().expect("the semaphore's name was checked"), Mode::Exclusive);
    turn.reach_front().await;
    let gate = lock(slots);
    let mut candidates = (slots.first + 1..slots.count).rev().cycle();
    let mut delay = FIRST_READ;
    loop {
        sleep(delay).await;
        delay = jitter(READ_INTERVAL, fastrand::f32());
        // The wait for the gate reports an outage.
        let Ok(Some(holder)) = gate.inspect().await else { continue };
        match limit_of(&holder) {
            Some(limit) if (slots.first + 1..slots.count).contains(&limit) => return Untried::From(limit),
            Some(_) => {}
            None => {
                let sample = candidates.by_ref().take(SAMPLE.min(slots.count - slots.first - 1));
                let Some(slot) = free_slot(slots, sample).await else { continue };
                sleep(SWEEP_TIME).await;
                if gate.inspect().await.is_ok_and(|now| now.is_some_and(|now| now.owner == holder.owner)) {
                    return Untried::Slot(slot);
                }
            }
        }
    }
}

/// A client of 98077d3 states no limit. The label may start with the marker of a migration.
fn limit_of(holder: &Holder) -> Option<usize> {
    holder.label.as_deref()?.split_once(" permits]")?.0.rsplit_once('[')?.1.parse().ok()
}

/// Returns a free slot of the `sample`, unless the lowest slot is free too: every limit includes that one.
async fn free_slot(slots: &Slots, sample: impl Iterator<Item = usize>) -> Option<usize> {
    for slot in sample {
        if slots.lock(slot).inspect().await.ok()?.is_none() {
            return slots.lock(slots.first).inspect().await.ok()?.map(|_| slot);
        }
    }
    None
}
