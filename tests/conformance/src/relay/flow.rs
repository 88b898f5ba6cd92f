use std::net::SocketAddr;
use std::time::Duration;

/// One of the two directions of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the server: requests.
    ToServer,
    /// From the server to the client: replies.
    ToClient,
}

/// How a relay handles the traffic in one direction.
///
/// Every flow preserves order. The end of the stream (a close or a reset) is ordered with the data, and can be delayed
/// but is never dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flow {
    /// Forwards data immediately.
    #[default]
    Pass,
    /// Forwards data this long after it arrives. Delays overlap, with up to 1024 chunks in flight in each direction of
    /// a connection, so this does not limit throughput.
    Delay(Duration),
    /// Discards data, including data that was already held or delayed. The end of the stream is held.
    Swallow,
    /// Buffers data until another flow is set. After 1024 chunks the relay stops reading, which applies backpressure to
    /// the sender.
    Hold,
}

/// What a relay does at present.
#[derive(Debug)]
pub(crate) struct Settings {
    /// Where new connections go.
    pub(crate) target: SocketAddr,
    pub(crate) to_server: Flow,
    pub(crate) to_client: Flow,
    pub(crate) black_hole: bool,
    /// The age of new connections. A new age begins whenever present connections have to be told apart from later ones.
    pub(crate) age: u64,
    /// Connections of earlier ages have to end.
    pub(crate) reset_before: u64,
    /// Connections of earlier ages are in a black hole.
    pub(crate) forgotten_before: u64,
    /// How many more bytes of reply reach their clients before a connection is reset.
    pub(crate) cut_after: Option<usize>,
}

impl Settings {
    pub(crate) fn passing_to(target: SocketAddr) -> Self {
        let (to_server, to_client) = Default::default();
        let (age, reset_before, forgotten_before) = Default::default();
        Self { target, to_server, to_client, black_hole: false, age, reset_before, forgotten_before, cut_after: None }
    }

    /// How one direction of a connection of this age flows.
    pub(crate) fn flow(&self, direction: Direction, age: u64) -> Flow {
        match direction {
            _ if self.black_hole || age < self.forgotten_before => Flow::Hold,
            Direction::ToServer => self.to_server,
            Direction::ToClient => self.to_client,
        }
    }

    /// Holds back the traffic of all existing connections.
    pub(crate) fn forget(&mut self) {
        self.forgotten_before = self.next_age();
    }

    pub(crate) fn set(&mut self, direction: Direction, flow: Flow) {
        match direction {
            Direction::ToServer => self.to_server = flow,
            Direction::ToClient => self.to_client = flow,
        }
    }

    /// Begins a new age.
    pub(crate) fn next_age(&mut self) -> u64 {
        self.age += 1;
        self.age
    }

    /// Where in the next `reply` bytes of reply the connection has to be cut, if at all.
    pub(crate) fn cut_within(&mut self, reply: usize) -> Option<usize> {
        let left = self.cut_after.take()?;
        if left <= reply {
            return Some(left);
        }
        self.cut_after = Some(left - reply);
        None
    }
}
