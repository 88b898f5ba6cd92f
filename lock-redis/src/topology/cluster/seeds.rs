//! Decides which cluster the seeds identify.
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::{Address, Error, ErrorKind, Result};
use tokio::time::{Instant, timeout_at};

use super::membership::{Members, other_cluster};
use super::node::Node;
use super::responses::SlotRange;

/// The number of nodes whose errors a message includes.
const REPORTED_ERRORS: usize = 3;

/// Nodes that are in one cluster, and the slots that the first of them has reported.
pub(super) struct Agreement {
    pub(super) nodes: Vec<Arc<Node>>,
    pub(super) ranges: Vec<SlotRange>,
}

impl Agreement {
    fn first_address(&self) -> &Address {
        &self.nodes[0].address
    }

    fn is_majority_of(&self, seed_count: usize) -> bool {
        self.nodes.len() > seed_count / 2
    }
}

/// Finds the cluster that the client should use. This is needed by a new client, and by a client that can no longer
/// reach any node that it recognizes from its `previous` cluster.
pub(super) async fn discover(
    seeds: &[Address],
    previous: &Members,
    new_node: impl Fn(&Address) -> Arc<Node>,
    limit: Duration,
) -> Result<Agreement> {
    let error = match agreement(&Vec::from_iter(seeds.iter().map(&new_node)), limit).await {
        Ok(found) => {
            // If a different cluster responds only at addresses of the previous one, those addresses might just have
            // been reused. The client then moves to that cluster only if most seeds belong to it.
            let are_previous_addresses =
                found.nodes.iter().all(|node| previous.addresses().any(|known| *known == node.address));
            if !are_previous_addresses || previous.is_in(&found.ranges) || found.is_majority_of(seeds.len()) {
                return Ok(found);
            }
            other_cluster(format!("no known node responds, and {} belongs to another cluster", found.first_address()))
        }
        Err(error) => error,
    };

    // The seeds have not identified a cluster, so try the nodes of the previous one. A node normally proves its
    // membership by reporting the ID of another known node. The only survivor of a cluster cannot do that, so here a
    // node's own ID is enough.
    let survivors = agreement(&Vec::from_iter(previous.addresses().map(new_node)), limit).await;
    match survivors {
        Ok(found) if previous.is_in(&found.ranges) => Ok(found),
        _ => Err(error),
    }
}

/// Returns the cluster that most seeds are in. After the first response, it waits up to `limit` for a majority.
async fn agreement(seeds: &[Arc<Node>], limit: Duration) -> Result<Agreement> {
    let mut responses = FuturesUnordered::from_iter(seeds.iter().map(async |seed| (seed, seed.slot_ranges().await)));
    let mut clusters = Vec::<Agreement>::new();
    let mut errors = Vec::new();
    let mut deadline = None;
    while !clusters.iter().any(|cluster| cluster.is_majority_of(seeds.len())) {
        let response = match deadline {
            Some(deadline) => timeout_at(deadline, responses.next()).await.unwrap_or(None),
            None => responses.next().await,
        };
        match response {
            Some((seed, Ok(ranges))) => {
                deadline.get_or_insert(Instant::now() + limit);
                match clusters.iter_mut().find(|cluster| Members::of(&cluster.ranges).is_in(&ranges)) {
                    Some(cluster) => cluster.nodes.push(Arc::clone(seed)),
                    None => clusters.push(Agreement { nodes: vec![Arc::clone(seed)], ranges }),
                }
            }
            Some((_, Err(error))) => errors.push(error),
            None => break,
        }
    }

    clusters.sort_by_key(|cluster| Reverse(cluster.nodes.len()));
    let mut clusters = clusters.into_iter();
    let best = clusters.next().ok_or_else(|| combine(&errors))?;
    if let Some(rival) = clusters.next()
        && rival.nodes.len() == best.nodes.len()
    {
        let one = best.first_address();
        let other = rival.first_address();
        return Err(other_cluster(format!("the seed {other} belongs to another cluster than {one}")));
    }
    Ok(best)
}

/// Returns one error for a query that failed on every node. The error is retryable unless a majority of the nodes
/// rejected the client.
pub(super) fn combine(errors: &[Error]) -> Error {
    let rejections = Vec::from_iter(errors.iter().filter(|error| error.kind() != ErrorKind::Unavailable));
    if errors.is_empty() {
        Error::new(ErrorKind::InvalidConfig, "missing seeds: expected at least one address")
    } else if rejections.len() > errors.len() / 2 {
        rejections[0].clone()
    } else {
        let messages = Vec::from_iter(errors.iter().take(REPORTED_ERRORS).map(ToString::to_string)).join("; ");
        Error::summary(format!("no node reported the slots: {messages}"), errors)
    }
}
