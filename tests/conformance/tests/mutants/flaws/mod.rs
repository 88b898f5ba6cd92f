//! The flaws, in one file for each part of the contract, and the unusual backends that conform to it.
mod conforming;
mod errors;
mod exclusion;
mod inspection;
mod intermittent;
mod lifetime;
mod ownership;
mod primitives;
mod queue;
mod retries;
mod scheduling_policy;
mod shared;
mod shared_waiting;
mod tickets;
mod tokens;
mod tolerated;
mod watching;
mod watermarks;

pub(crate) use conforming::{CONFORMING, IsInUse, IsOverloaded};
pub(crate) use tolerated::FAILS_AFTER_A_CANCELLATION;
pub(crate) use watching::{EndsAfterASecond, NeverWaits};

use crate::mutant::Mutant;

/// Returns the mutants that pass suite version 8, and fail version 9.
pub(crate) fn tolerated() -> impl Iterator<Item = &'static Mutant> {
    tolerated::MUTANTS.iter().chain([&tolerated::RECONNECTS_SLOWLY])
}

/// Returns every mutant, in the order of the contract.
pub(crate) fn all() -> impl Iterator<Item = &'static Mutant> {
    let files = [
        exclusion::MUTANTS,
        lifetime::MUTANTS,
        retries::MUTANTS,
        ownership::MUTANTS,
        queue::MUTANTS,
        tokens::MUTANTS,
        scheduling_policy::MUTANTS,
        errors::MUTANTS,
        watching::MUTANTS,
        inspection::MUTANTS,
        primitives::MUTANTS,
        shared::MUTANTS,
        shared_waiting::MUTANTS,
        watermarks::MUTANTS,
        tickets::MUTANTS,
        intermittent::MUTANTS,
        tolerated::MUTANTS,
    ];
    files.into_iter().flatten()
}
