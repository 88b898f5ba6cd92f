//! Cases for shared locks.

pub(super) mod client;
pub(super) mod holding;
pub(super) mod operations;
pub(super) mod waiting;
