//! The client's side of the lock protocol.
pub(crate) mod acquire;
pub(crate) mod collisions;
pub(crate) mod extend;
pub(crate) mod queue;
pub(crate) mod release;
pub(crate) mod restore;
pub(crate) mod token_generator;
pub(crate) mod writer_intent;
