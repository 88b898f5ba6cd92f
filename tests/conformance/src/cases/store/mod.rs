//! The rules of a [`Store`](lock_record::Store), checked by calling it directly. Each failure states its rule.
mod deletions;
mod failures;
mod keys;
mod listings;
mod reads;
mod sweep;
mod time;
mod watches;
mod writes;

use crate::Case;

pub(crate) fn all() -> impl Iterator<Item = &'static Case> {
    let groups = [
        listings::CASES,
        time::CASES,
        keys::CASES,
        reads::CASES,
        deletions::CASES,
        watches::CASES,
        failures::CASES,
        // This group comes last, because its last case restarts the service, and so waits for all other cases.
        writes::CASES,
    ];
    groups.into_iter().flatten()
}
