//! The lock for which the waiters of a semaphore queue. Its holder tries only the slots below its own limit, and shows
//! that limit in its label, so that waiters with a higher one can use the other slots.
use std::time::Duration;

use super::slots::Slots;
use crate::client::{HoldOptions, LABEL_MAX};
use crate::keeper::jittered;
use crate::{Holder, Lock, Mode, TtlPer};

/// The gate's maximum TTL, which limits how long a paused or killed waiter delays the others.
const TTL: Duration = Duration::from_secs(6);

/// How long a waiter queues before it first reads the holder's limit. Most short waits then need no such request.
const FIRST_READ: Duration = Duration::from_millis(100);

const READ_INTERVAL: Duration = Duration::from_secs(2);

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

/// Waits until the gate's holder has a lower limit than `slots`, and returns the slots that it does not try.
pub(super) async fn untried_slots(slots: &Slots) -> Slots {
    let shared = slots.template.client.shared();
    // This queue exists only within the client. Its tasks take turns, so that the load does not grow with their number.
    let readers = slots.template.renamed(format!("{}/gate/r{}", slots.template.name(), slots.count));
    let turn = shared.queues.join(&readers.valid_name().expect("the semaphore's name was checked"), Mode::Exclusive);
    turn.reach_front().await;
    let gate = lock(slots);
    let mut delay = FIRST_READ;
    loop {
        shared.clock.sleep_until(shared.clock.now() + delay).await;
        delay = jittered(READ_INTERVAL);
        // The wait for the gate reports an outage.
        let limit = gate.inspect().await.ok().flatten().and_then(|holder| limit_of(&holder));
        if let Some(first) = limit.filter(|limit| (slots.first + 1..slots.count).contains(limit)) {
            return slots.starting_at(first);
        }
    }
}

/// Returns the lowest limit that the holder can have, or `None` if the backend shows no labels. A client of 98077d3
/// does not state its limit.
fn limit_of(holder: &Holder) -> Option<usize> {
    let stated = || holder.label.as_deref()?.strip_prefix('[')?.split_once(" permits]")?.0.parse().ok();
    stated().or(holder.pid.map(|_| 1))
}
