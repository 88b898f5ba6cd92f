//! The counters of a relay.
use super::flow::Direction;

/// The connection and traffic counters of a relay, since its creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The total number of client connections.
    pub connections: u64,
    /// The number of open connections. A connection that both sides have closed counts as open until the relay has
    /// forwarded the close.
    pub open: u64,
    /// The traffic from clients to the server.
    pub to_server: Traffic,
    /// The traffic from the server to clients.
    pub to_client: Traffic,
}

/// The traffic counters of a relay for one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The number of bytes received by the relay.
    pub bytes: u64,
    /// The number of chunks in which those bytes were read. A request of up to 16 KiB is one chunk if the client waits
    /// for the response before it sends more.
    pub chunks: u64,
    /// The number of bytes forwarded.
    pub delivered: u64,
    /// The number of bytes discarded.
    pub swallowed: u64,
}

impl Counts {
    /// Returns the counters for one direction.
    pub fn traffic(&self, direction: Direction) -> &Traffic {
        match direction {
            Direction::ToServer => &self.to_server,
            Direction::ToClient => &self.to_client,
        }
    }

    pub(crate) fn traffic_mut(&mut self, direction: Direction) -> &mut Traffic {
        match direction {
            Direction::ToServer => &mut self.to_server,
            Direction::ToClient => &mut self.to_client,
        }
    }
}
