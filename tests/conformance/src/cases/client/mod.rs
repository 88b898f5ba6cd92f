//! Cases that use a backend through the client, as applications do.

pub(super) mod cleanup;
pub(super) mod contention;
pub(super) mod holding;
pub(super) mod in_doubt;
pub(super) mod limits;
pub(super) mod loss;
pub(super) mod outage;
pub(super) mod restart;
pub(super) mod waiting;
