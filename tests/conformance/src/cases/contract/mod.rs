//! Cases that call a backend directly, in one file for each section of the contract.

pub(super) mod errors;
pub(super) mod exclusion;
pub(super) mod idempotence;
pub(super) mod inspection;
pub(super) mod max_lifetime;
pub(super) mod min_lifetime;
pub(super) mod no_residue;
pub(super) mod ownership;
pub(super) mod resurrection;
pub(super) mod scheduling_policy;
pub(super) mod tokens;
pub(super) mod watching;
