//! Lists the locks or the watermarks of all primaries. Fails if the list could be incomplete.
//!
//! `SCAN` covers one node, and misses keys that arrive or leave meanwhile. So the result counts only if each slot has
//! stayed on one node throughout that node's scan.
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::future::try_join_all;
use lock_core::{Error, ErrorKind, Result};

use super::node::Node;
use super::slot_map::SlotMap;
use crate::hash_slot::intersection;
use crate::server::Server;

/// The result of scanning one primary.
struct NodeScan<T> {
    /// The slots that the node has served throughout the scan.
    served: Vec<RangeInclusive<u16>>,
    found: Vec<T>,
}

/// Returns what `list` finds on each primary, in any order and possibly repeated.
pub(crate) async fn on_primaries<T>(
    map: &Arc<SlotMap>,
    list: impl AsyncFnOnce(&Server) -> Result<Vec<T>> + Copy,
) -> Result<Vec<T>> {
    let ranges = map.refresh().await?;
    if let Some(slot) = map.missing_slot(ranges.iter().map(|range| &range.slots)) {
        return Err(map.unserved(slot));
    }
    let primaries = map.primaries(&ranges);
    let slots = map.used_slots();
    let scans = try_join_all(primaries.iter().map(|primary| scan(&primary.node, &slots, list))).await?;
    if let Some(slot) = map.missing_slot(scans.iter().flat_map(|scan| &scan.served)) {
        return Err(incomplete(&format!("slot {slot} has moved")).in_context(&map.dialer.config.endpoint));
    }
    Ok(scans.into_iter().flat_map(|scan| scan.found).collect())
}

async fn scan<T>(
    node: &Node,
    slots: &RangeInclusive<u16>,
    list: impl AsyncFnOnce(&Server) -> Result<Vec<T>>,
) -> Result<NodeScan<T>> {
    let before = served_slots(node, slots).await?;
    let found = list(&node.server).await?;
    let after = served_slots(node, slots).await?;

    let mut served = Vec::new();
    for old in &before {
        served.extend(after.iter().filter_map(|new| intersection(old, new)));
    }
    Ok(NodeScan { served, found })
}

/// Returns the slots that `node` serves. Fails if it may lack keys of the `used` slots.
async fn served_slots(node: &Node, used: &RangeInclusive<u16>) -> Result<Vec<RangeInclusive<u16>>> {
    let own = node.own_slots().await?;
    if let Some(slot) = own.migrating.iter().find(|slot| used.contains(slot)) {
        return Err(incomplete(&format!("slot {slot} is migrating")).in_context(node.server.address()));
    }
    // An isolated node still responds to SCAN, but another node might have replaced it and have newer keys.
    if own.is_isolated {
        return Err(incomplete("the node cannot reach a majority of the primaries").in_context(node.server.address()));
    }
    Ok(own.served)
}

fn incomplete(reason: &str) -> Error {
    let message = format!("{reason}, so the list could be incomplete; retry after the resharding or failover");
    Error::new(ErrorKind::Unavailable, message).without_effect()
}
