//! Recognizes the nodes of one cluster, whatever their addresses are.
//!
//! A cluster has no ID, and an address can be reused by a node of another one. Node IDs are random, so a node is in the
//! cluster if it reports a known one. Its own proves little: it keeps that when it is moved to another cluster.
use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;

use lock_core::{Address, Error, ErrorKind, Result};
use redis::Value;

use super::responses::{SlotRange, slot_ranges};
use crate::connection::Connection;

/// The IDs and addresses of a cluster's primaries and replicas. Without any, the cluster is not known yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Members(Arc<BTreeMap<String, Address>>);

impl Members {
    pub(super) fn of(ranges: &[SlotRange]) -> Self {
        let nodes = ranges.iter().flat_map(|range| range.node_ids.iter().cloned().zip(range.addresses().cloned()));
        Self(Arc::new(nodes.collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.0.values()
    }

    pub(super) fn is_in(&self, ranges: &[SlotRange]) -> bool {
        ranges.iter().flat_map(|range| &range.node_ids).any(|id| self.0.contains_key(id))
    }

    /// Returns whether the node at `address` is in this cluster if it reports `id`.
    fn is_proof(&self, id: &str, address: &Address) -> bool {
        self.0.get(id).is_some_and(|known| known != address || self.addresses().all(|other| other == address))
    }

    /// Returns the slots as the node at `address` knows them, or fails if it is not in this cluster.
    pub(super) async fn read_slots(&self, connection: &Arc<Connection>, address: &Address) -> Result<Vec<SlotRange>> {
        let response: Vec<Vec<Value>> = match connection.query(redis::cmd("CLUSTER").arg("SLOTS")).await {
            // The URL is not at fault if the address has led to a node before.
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
        // This also lists a failed primary, and one that has given up its slots.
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
    error.source().is_some_and(<dyn std::error::Error>::is::<OtherCluster>)
}
