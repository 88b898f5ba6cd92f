//! The settings of a relay, which decide how it handles traffic.
use std::net::SocketAddr;
use std::time::Duration;

/// One of the two directions of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the server: requests.
    ToServer,
    /// From the server to the client: responses.
    ToClient,
}

/// How a relay handles the traffic in one direction.
///
/// Every flow preserves order. The end of the stream (a close or a reset) always arrives after the data that preceded
/// it. A flow can delay the end of the stream, but never drops it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flow {
    /// Forwards data immediately.
    #[default]
    Pass,
    /// Forwards data this long after it arrives. Chunks are delayed concurrently, up to 1024 of them in each direction
    /// of a connection, so the delay does not limit throughput.
    Delay(Duration),
    /// Discards data, including data that was already held or delayed. The end of the stream is held back until another
    /// flow is set.
    Swallow,
    /// Buffers data until another flow is set. After 1024 chunks the relay stops reading, which applies backpressure to
    /// the sender.
    Hold,
}

/// The current target and faults of a relay.
#[derive(Debug)]
pub(crate) struct Settings {
    /// The server that new connections are forwarded to.
    pub(crate) target: SocketAddr,
    pub(crate) to_server: Flow,
    pub(crate) to_client: Flow,
    pub(crate) black_hole: bool,
    /// The generation number that new connections get. A fault that applies only to existing connections increments it,
    /// which distinguishes those connections from later ones.
    pub(crate) generation: u64,
    /// Connections whose generation is lower than this are reset.
    pub(crate) reset_before: u64,
    /// Connections whose generation is lower than this have their traffic held back, as in a black hole.
    pub(crate) forgotten_before: u64,
    /// How many more response bytes the relay forwards before it resets a connection. `None` if no such cut is pending.
    pub(crate) cut_after: Option<usize>,
}

impl Settings {
    pub(crate) fn passing_to(target: SocketAddr) -> Self {
        Self {
            target,
            to_server: Flow::Pass,
            to_client: Flow::Pass,
            black_hole: false,
            generation: 0,
            reset_before: 0,
            forgotten_before: 0,
            cut_after: None,
        }
    }

    /// Returns the flow for one direction of a connection of this generation.
    pub(crate) fn flow(&self, direction: Direction, generation: u64) -> Flow {
        if self.black_hole || generation < self.forgotten_before || generation < self.reset_before {
            return Flow::Hold;
        }
        match direction {
            Direction::ToServer => self.to_server,
            Direction::ToClient => self.to_client,
        }
    }

    /// Holds back the traffic of all existing connections.
    pub(crate) fn forget(&mut self) {
        self.forgotten_before = self.next_generation();
    }

    pub(crate) fn set(&mut self, direction: Direction, flow: Flow) {
        match direction {
            Direction::ToServer => self.to_server = flow,
            Direction::ToClient => self.to_client = flow,
        }
    }

    /// Starts a new generation, and returns its number.
    pub(crate) fn next_generation(&mut self) -> u64 {
        self.generation += 1;
        self.generation
    }

    /// Counts the next `length` response bytes towards the pending cut. If the cut falls within those bytes, clears it
    /// and returns how many of them to forward before the reset.
    pub(crate) fn count_towards_cut(&mut self, length: usize) -> Option<usize> {
        let bytes_until_cut = self.cut_after.take()?;
        if bytes_until_cut <= length {
            return Some(bytes_until_cut);
        }
        self.cut_after = Some(bytes_until_cut - length);
        None
    }
}
