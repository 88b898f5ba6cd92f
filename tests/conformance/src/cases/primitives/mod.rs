//! Cases for the primitives that the client builds from exclusive locks.

pub(super) mod elections;
pub(super) mod lock_sets;
pub(super) mod processes;
pub(super) mod semaphores;
