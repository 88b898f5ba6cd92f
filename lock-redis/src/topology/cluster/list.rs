//! Lists the locks or the watermarks of all primaries, or fails.
//!
//! `SCAN` covers one node, and misses keys that arrive or leave meanwhile. So the result counts only if each slot has
//! stayed on one node throughout that node's scan.
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::future::try_join_all;
use lock_core::{Error, ErrorKind, Result};

use super::node::Node;
use super::slot_map::SlotMap;
use crate::hash_slot::common;
use crate::server::Server;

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
    let scans = try_join_all(primaries.iter().map(|(node, _)| scan(node, &slots, list))).await?;
    if let Some(slot) = map.missing_slot(scans.iter().flat_map(|(served, _)| served)) {
        return Err(incomplete(&format!("slot {slot} has moved")).in_context(&map.dialer.config.endpoint));
    }
    Ok(scans.into_iter().flat_map(|(_, found)| found).collect())
}

/// Returns the slots that `node` has served throughout the scan, and what was found in them.
async fn scan<T>(
    node: &Node,
    slots: &RangeInclusive<u16>,
    list: impl AsyncFnOnce(&Server) -> Result<Vec<T>>,
) -> Result<(Vec<RangeInclusive<u16>>, Vec<T>)> {
    let served = async || {
        let own = node.own_slots().await?;
        let reason = match own.migrating.iter().find(|slot| slots.contains(slot)) {
            Some(slot) => format!("slot {slot} is migrating"),
            // It would still respond to SCAN.
            None if own.is_isolated => "the node cannot reach a majority of the primaries".to_owned(),
            None => return Ok(own.served),
        };
        Err(incomplete(&reason).in_context(node.server.address()))
    };
    let before = served().await?;
    let found = list(&node.server).await?;
    let after = served().await?;
    let kept = before.iter().flat_map(|old| after.iter().filter_map(|new| common(old, new)));
    Ok((kept.collect(), found))
}

fn incomplete(reason: &str) -> Error {
    let message = format!("{reason}, so the list could be incomplete; retry after the resharding or failover");
    Error::new(ErrorKind::Unavailable, message).without_effect()
}
