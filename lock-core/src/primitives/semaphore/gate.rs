//! The lock for which the waiters of a semaphore queue. Its holder tries only the slots below its own limit, and shows
//! that limit in its label, so that waiters with a higher one can use the other slots.
use std::time::Duration;

use super::slot_locks::Slots;
use crate::base::jitter;
use crate::client::LABEL_MAX;
use crate::lease::HoldOptions;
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

/// Returns the lock that is the gate of `slots`.
pub(super) fn lock(slots: &Slots) -> Lock {
    let name = slots.template.name();
    let mut gate = slots.template.renamed(match slots.first {
        0 => format!("{name}/gate"),
        first => format!("{name}/gate/{first}"),
    });
    gate.options.hold = HoldOptions::default();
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
            // The holder states no limit, so check whether it leaves a free slot unused.
            None => {
                let sample = candidates.by_ref().take(SAMPLE.min(slots.count - slots.first - 1));
                let Some(slot) = free_slot(slots, sample).await else { continue };
                sleep(SWEEP_TIME).await;
                if let Ok(Some(current)) = gate.inspect().await
                    && current.owner == holder.owner
                {
                    return Untried::Slot(slot);
                }
            }
        }
    }
}

/// Parses the limit from a label with `[N permits]`, which may follow the marker of a migration. A client built from
/// commit 98077d3 states no limit.
fn limit_of(holder: &Holder) -> Option<usize> {
    let label = holder.label.as_deref()?;
    let (before_unit, _) = label.split_once(" permits]")?;
    let (_, limit) = before_unit.rsplit_once('[')?;
    limit.parse().ok()
}

/// Returns a free slot of the `sample`, unless the lowest slot is free too: every limit includes that one. Returns
/// `None` if a request fails.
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
