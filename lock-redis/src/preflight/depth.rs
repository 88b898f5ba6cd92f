//! How thorough a preflight is.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only the checks that a client needs before it uses locks.
    Quick,
    /// Also the permissions for each command, and the topology, such as the duration of a failover.
    Full,
}
