//! The quorum rule: which votes are enough to grant a lock, given that servers may have restarted.

/// A count of the servers that accepted a request.
///
/// A restarted server may have lost a grant. Its vote counts toward a majority only once its uptime reaches the maximum
/// TTL, by which time any lost grant has expired. Until then, its vote counts only if all servers accept, which shows
/// that no server stores a conflicting grant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Votes {
    /// The number of servers that accepted the request.
    pub yes: usize,
    /// The number of accepting servers whose uptime had reached the maximum TTL.
    pub of_old: usize,
}

impl Votes {
    /// Counts one accepting server. `is_old` is whether its uptime had reached the maximum TTL.
    pub fn add(&mut self, is_old: bool) {
        self.yes += 1;
        if is_old {
            self.of_old += 1;
        }
    }

    /// Returns whether the votes form a quorum: either all `servers` accepted, or a majority accepted with sufficient
    /// uptime.
    pub fn is_quorum(self, servers: usize) -> bool {
        self.of_old >= majority(servers) || self.yes == servers
    }

    /// The former name of [`is_quorum`](Self::is_quorum).
    #[deprecated(note = "use `is_quorum`")]
    pub fn carry(self, servers: usize) -> bool {
        self.is_quorum(servers)
    }
}

/// Returns the smallest number that is more than half of `servers`.
pub const fn majority(servers: usize) -> usize {
    servers / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(deprecated, reason = "the former name has to keep working")]
    fn a_quorum_is_a_majority_of_old_servers_or_all_servers() {
        for (yes, of_old, is_quorum) in [(3, 3, true), (4, 2, false), (5, 0, true)] {
            let votes = Votes { yes, of_old };
            assert_eq!([votes.is_quorum(5), votes.carry(5)], [is_quorum; 2], "{votes:?}");
        }
    }
}
