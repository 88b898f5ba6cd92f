//! The network faults that a case can inject.
use std::sync::Arc;
use std::time::Duration;

/// The network between one backend instance and its service, into which a case can inject faults.
#[derive(Clone)]
pub(crate) struct Link(Arc<dyn Fn(Network) + Send + Sync>);

/// A state of the network between a backend instance and its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Network {
    /// Forwards all traffic, including on connections that were opened before a fault and are still open.
    Healthy,
    /// Forwards all traffic, but delays each response by this duration.
    Slow(Duration),
    /// Delivers requests and silently drops responses. At the next state change, connections that lost data are reset,
    /// because TCP never drops data from the middle of a stream.
    RepliesLost,
    /// Silently blocks all traffic. Connections stay open, and data that was sent may arrive once the network is
    /// healthy again.
    Silent,
    /// Silently blocks traffic on existing connections and forwards it on new ones, as after a router restart. Blocked
    /// data may arrive once the network is healthy again.
    ///
    /// The change from [`Silent`](Self::Silent) must be atomic: traffic that was held back stays held back.
    Forgotten,
    /// Resets existing connections and refuses new ones.
    Refused,
}

impl Link {
    pub(crate) fn new(set: impl Fn(Network) + Send + Sync + 'static) -> Self {
        Self(Arc::new(set))
    }

    pub(crate) fn set(&self, network: Network) {
        (self.0)(network);
    }
}
