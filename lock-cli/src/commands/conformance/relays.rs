//! The network between one client and all of its servers.
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use lock_conformance::Network;
use lock_conformance::relay::link;
use lock_core::internal::lock;

/// A relay for each server that the client has needed so far. All relays always simulate the same network state.
#[derive(Clone)]
pub(super) struct Relays(Arc<Mutex<State>>);

struct State {
    network: Network,
    by_server: HashMap<SocketAddr, Link>,
}

struct Link {
    address: SocketAddr,
    set: Box<dyn Fn(Network) + Send>,
}

impl Relays {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(State { network: Network::Healthy, by_server: HashMap::new() })))
    }

    /// Returns the address of the relay to `server`. Starts that relay if it is not running yet.
    pub(super) fn address_for(&self, server: SocketAddr) -> SocketAddr {
        let State { network, by_server } = &mut *lock(&self.0);
        let start = || {
            let (address, set) = link(server);
            set(*network);
            Link { address, set: Box::new(set) }
        };
        by_server.entry(server).or_insert_with(start).address
    }

    pub(super) fn set(&self, network: Network) {
        let mut state = lock(&self.0);
        state.network = network;
        for link in state.by_server.values() {
            (link.set)(network);
        }
    }
}
