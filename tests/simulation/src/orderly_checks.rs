//! The checks of the `Orderly` family: without a fault, a takeover delay costs no client any time.
use lock_core::LockName;

use crate::seed::Family;
use crate::world::{World, check};

/// A lock, and the index of a service that stores its takeover mark.
pub(crate) type MarkId = (LockName, usize);

pub(crate) fn is_open(mark: u64) -> bool {
    mark / 1000 % 2 == 1
}

/// Records that `client` has read a mark.
pub(crate) fn record_read(world: &World, client: usize, id: MarkId, mark: u64) {
    let open_marks = &mut world.ledger().clients[client].open_marks;
    if is_open(mark) {
        open_marks.insert(id);
    } else {
        open_marks.remove(&id);
    }
}

/// Checks a write of a mark. A client that opens a mark which it has last seen open has waited out the delay.
pub(crate) fn check_raise(world: &World, client: usize, id: MarkId, to: u64) {
    let record = &world.ledger().clients[client];
    // The operator of a migration only copies marks.
    let is_operator = record.host == world.scenario.hosts;
    if world.scenario.family == Family::Orderly && is_open(to) && !is_operator {
        let has_waited = record.open_marks.contains(&id);
        check!(world, id.0.as_str(), !has_waited, "host {} has waited out a delay without a fault", record.host);
    }
}

/// Checks that the process of `client` has left no claim behind, except for one that `min_hold` keeps.
pub(crate) fn check_exited(world: &World, client: usize) {
    let ledger = world.ledger();
    for (number, record) in ledger.claims.iter().enumerate().filter(|(_, record)| record.client == client) {
        let remains = record.stored.iter().any(|stored| stored.exists(world.now()));
        let has_min_hold = ledger.plan_of(record).is_some_and(|plan| !plan.min_hold.is_zero());
        check!(world, record.name().as_str(), !remains || has_min_hold, "claim {number} outlives its process");
    }
}
