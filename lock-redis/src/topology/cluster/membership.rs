//! Recognizes the nodes of one cluster, whatever their addresses are.
//!
//! A cluster has no ID, and an address can be reused by a node of another cluster. Node IDs are random, so a node is in
//! the cluster if it reports the ID of a known member. A node's own ID proves little, because the node keeps that ID
//! when it is moved to another cluster.
use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;

use lock_core::{Address, Error, ErrorKind, Result};
use redis::Value;

use super::responses::{SlotRange, slot_ranges};
use crate::connection::Connection;

/// The IDs and addresses of a cluster's primaries and replicas. It is empty while the cluster is not known yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    by_id: Arc<BTreeMap<String, Address>>,
}

impl Members {
    pub(super) fn of(ranges: &[SlotRange]) -> Self {
        let mut by_id = BTreeMap::new();
        for range in ranges {
            for (id, address) in range.node_ids.iter().zip(range.addresses()) {
                by_id.insert(id.clone(), address.clone());
            }
        }
        Self { by_id: Arc::new(by_id) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.by_id.values()
    }

    /// Returns whether `ranges` lists any of these nodes.
    pub(super) fn is_in(&self, ranges: &[SlotRange]) -> bool {
        ranges.iter().flat_map(|range| &range.node_ids).any(|id| self.by_id.contains_key(id))
    }

    /// Given that the node at `address` has reported the node ID `id`, returns whether that proves the node to be in
    /// this cluster.
    fn is_proof(&self, id: &str, address: &Address) -> bool {
        let Some(known_address) = self.by_id.get(id) else { return false };
        let is_id_of_another_node = known_address != address;
        // A node's own ID counts only if no other node is known.
        is_id_of_another_node || self.addresses().all(|member| member == address)
    }

    /// Returns the slots as the node at `address` knows them, or fails if it is not in this cluster.
    pub(super) async fn read_slots(&self, connection: &Arc<Connection>, address: &Address) -> Result<Vec<SlotRange>> {
        let response: Vec<Vec<Value>> = match connection.query(redis::cmd("CLUSTER").arg("SLOTS")).await {
            // The server is not a cluster node. But the client has reached the cluster before, so the URL is not at
            // fault, and the error counts as an outage.
            Err(error) if error.kind() == ErrorKind::InvalidConfig && !self.is_empty() => {
                return Err(Error::new(ErrorKind::Unavailable, "the server is not a cluster node"));
            }
            response => response.map_err(|error| error.in_context("CLUSTER SLOTS"))?,
        };
        let ranges = slot_ranges(&response, address)?;
        if ranges.is_empty() {
            let message = "the node knows no slots; it may not have joined a cluster yet";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        if self.is_empty() || ranges.iter().flat_map(|range| &range.node_ids).any(|id| self.is_proof(id, address)) {
            return Ok(ranges);
        }

        // CLUSTER SLOTS has proved nothing. Try CLUSTER NODES, which also lists failed primaries, and primaries that
        // have given up their slots.
        let nodes: String = connection.query(redis::cmd("CLUSTER").arg("NODES")).await.unwrap_or_default();
        if nodes.lines().filter_map(|line| line.split(' ').next()).any(|id| self.is_proof(id, address)) {
            return Ok(ranges);
        }
        Err(other_cluster("the node belongs to another cluster; its address may have been reused"))
    }
}

/// The source of the errors of [`other_cluster`].
#[derive(Debug, thiserror::Error)]
#[error("the nodes have no node ID in common")]
struct OtherCluster;

pub(super) fn other_cluster(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, message).with_source(OtherCluster)
}

pub(super) fn is_other_cluster(error: &Error) -> bool {
    error.source().is_some_and(|source| source.is::<OtherCluster>())
}
