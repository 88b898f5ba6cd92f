//! The lock protocol: each claim is an ephemeral sequential znode, and the oldest one holds the lock.

pub(crate) mod acquire;
mod empty_znodes;
pub(crate) mod extend_release;
pub(crate) mod queue;
pub(crate) mod znode_names;
