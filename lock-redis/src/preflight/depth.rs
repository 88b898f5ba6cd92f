//! How thorough a preflight is.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only the checks that a client needs before it uses locks.
    Quick,
    /// The quick checks, and also checks of each command's permissions and of the topology, such as how long a failover
    /// takes.
    Full,
}
