//! The two kinds of service. Each has a server that records in the ledger what it stores, and a client that reaches it
//! over the `network`.
mod memory_client;
mod memory_server;
mod network;
mod store_client;
mod store_server;

use std::sync::Arc;

use lock_core::{Backend, LockName};
use lock_record::RecordBackend;

use self::memory_client::MemoryClient;
use self::memory_server::MemoryServer;
use self::store_client::StoreClient;
use self::store_server::StoreServer;
use crate::world::World;

pub(crate) use self::network::Network;
pub(crate) use self::store_client::FORCE_RELEASE;

#[derive(Clone)]
pub(crate) enum Service {
    /// A service that implements the locks itself.
    Memory(Arc<MemoryServer>),
    /// A service that stores the records of lock-record.
    Store(Arc<StoreServer>),
}

impl Service {
    pub(crate) fn new(world: &Arc<World>, index: usize) -> Self {
        match world.scenario.services[index].store {
            None => Self::Memory(Arc::new(MemoryServer::new(world, index))),
            Some(properties) => Self::Store(Arc::new(StoreServer::new(world, index, properties))),
        }
    }

    pub(crate) fn connect(&self, network: Arc<Network>) -> Arc<dyn Backend> {
        match self.clone() {
            Self::Memory(server) => Arc::new(MemoryClient { network, server }),
            Self::Store(server) => {
                let backend = Arc::new(RecordBackend::new(StoreClient::new(network, Arc::clone(&server))));
                server.register(&backend);
                backend
            }
        }
    }

    /// Returns the names of the locks that are held, in sorted order.
    pub(crate) fn held(&self) -> Vec<LockName> {
        match self {
            Self::Memory(server) => server.held(),
            Self::Store(server) => server.held(),
        }
    }

    /// Returns whether `name` has neither a holder nor a waiter.
    pub(crate) fn is_unused(&self, name: &LockName) -> bool {
        match self {
            Self::Memory(server) => server.is_unused(name),
            Self::Store(server) => server.is_unused(name),
        }
    }

    pub(crate) fn lose_grants(&self, name: &LockName) {
        match self {
            Self::Memory(server) => {
                server.force_release(name, None).expect("it can force-release");
            }
            Self::Store(server) => server.lose_grants(name),
        }
    }
}
