//! The flaws, a file for each part of the contract, and what is odd but legal.
mod calls;
mod ends;
mod exclusion;
mod intermittent;
mod legal;
mod looking;
mod own_only;
mod primitives;
mod queue;
mod repetition;
mod shared;
mod shared_waiting;
mod tokens;
mod watching;
mod watermarks;

pub(crate) use legal::{ConnectsSlowly, IsInUse, IsOverloaded, LEGAL};

use crate::mutant::Mutant;

/// Every mutant, in the order of the contract.
pub(crate) fn all() -> impl Iterator<Item = &'static Mutant> {
    let files = [
        exclusion::MUTANTS,
        ends::MUTANTS,
        repetition::MUTANTS,
        own_only::MUTANTS,
        queue::MUTANTS,
        tokens::MUTANTS,
        calls::MUTANTS,
        watching::MUTANTS,
        looking::MUTANTS,
        primitives::MUTANTS,
        shared::MUTANTS,
        shared_waiting::MUTANTS,
        watermarks::MUTANTS,
        intermittent::MUTANTS,
    ];
    files.into_iter().flatten()
}
