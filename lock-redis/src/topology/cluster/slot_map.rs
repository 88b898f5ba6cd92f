//! Keeps track of which primary serves each slot.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::internal::lock;
use lock_core::{Address, Error, ErrorKind, Result};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::membership::{Members, is_other_cluster};
use super::node::Node;
use super::responses::SlotRange;
use super::seeds::{self, Agreement};
use crate::connection::dial::Dialer;
use crate::error::runtime_shut_down;
use crate::hash_slot::{SLOTS, common, hash_tag, slot_of};

/// The shortest time between two refreshes, however many requests fail.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// How long a refresh waits for one node before it also queries the next.
const NODE_DELAY: Duration = Duration::from_millis(250);

/// The result of a refresh, or `None` while it is in progress. Its task ends when the last receiver is dropped.
type Refresh = watch::Receiver<Option<Result<Arc<[SlotRange]>>>>;

/// A cache: a node rejects a request for a slot that it does not serve, so a stale entry only causes a redirect.
pub(crate) struct SlotMap {
    /// Has the settings for each node.
    pub(crate) dialer: Dialer,
    pub(super) seeds: Vec<Address>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The result of the last successful refresh, in the order of the slots, with the node of each primary.
    ranges: Vec<(SlotRange, Arc<Node>)>,
    /// The nodes in those ranges.
    members: Members,
    /// The redirects since then.
    moved: BTreeMap<u16, Arc<Node>>,
    /// The primaries, and the nodes that were used since the last refresh.
    nodes: Vec<Arc<Node>>,
    refresh: Option<(Instant, Refresh)>,
    refreshes: usize,
}

impl State {
    fn owner(&self, slot: u16) -> Option<&Arc<Node>> {
        let next = self.ranges.get(self.ranges.partition_point(|(range, _)| *range.slots.end() < slot));
        self.moved.get(&slot).or(next.filter(|(range, _)| range.slots.contains(&slot)).map(|(_, node)| node))
    }

    fn node(&mut self, address: &Address, map: &Arc<SlotMap>) -> Arc<Node> {
        if let Some(node) = self.nodes.iter().find(|node| node.address == *address) {
            return Arc::clone(node);
        }
        let node = map.new_node(address);
        node.set_cluster(&self.members);
        self.nodes.push(Arc::clone(&node));
        node
    }
}

impl SlotMap {
    pub(super) fn new(seeds: Vec<Address>, dialer: Dialer) -> Self {
        Self { dialer, seeds: distinct(seeds.iter()), state: Mutex::default() }
    }

    pub(super) fn owner(&self, slot: u16) -> Option<Arc<Node>> {
        lock(&self.state).owner(slot).cloned()
    }

    pub(super) fn set_owner(&self, slot: u16, node: &Arc<Node>) {
        lock(&self.state).moved.insert(slot, Arc::clone(node));
    }

    pub(super) fn node(self: &Arc<Self>, address: &Address) -> Arc<Node> {
        lock(&self.state).node(address, self)
    }

    fn new_node(self: &Arc<Self>, address: &Address) -> Arc<Node> {
        let weak = Arc::downgrade(self);
        let refresh = move || _ = weak.upgrade().map(|map| map.begin_refresh());
        Arc::new(Node::new(address.clone(), self.seeds.contains(address), &self.dialer, refresh))
    }

    /// Returns the slots that can have locks: all, or that of the prefix's hash tag.
    pub(super) fn used_slots(&self) -> RangeInclusive<u16> {
        let prefix = &self.dialer.config.prefix;
        let only = hash_tag(prefix).map(|_| slot_of(prefix, ""));
        only.map_or(0..=SLOTS - 1, |slot| slot..=slot)
    }

    /// Returns each primary that can have locks, with one of its slots. It is the last, since resharding usually
    /// begins with the first.
    pub(super) fn primaries(self: &Arc<Self>, ranges: &[SlotRange]) -> Vec<(Arc<Node>, u16)> {
        let used = self.used_slots();
        let last_slot = |address: &Address| {
            let own = ranges.iter().filter(|range| range.primary == *address);
            own.filter_map(|range| common(&range.slots, &used)).map(|slots| *slots.end()).max()
        };
        let addresses = distinct(ranges.iter().map(|range| &range.primary));
        addresses.iter().filter_map(|address| last_slot(address).map(|slot| (self.node(address), slot))).collect()
    }

    /// Returns a slot that can have locks, and is in none of `served`.
    pub(super) fn missing_slot<'a>(&self, served: impl Iterator<Item = &'a RangeInclusive<u16>>) -> Option<u16> {
        let served = BTreeSet::from_iter(served.cloned().flatten());
        self.used_slots().find(|slot| !served.contains(slot))
    }

    pub(super) fn unserved(&self, slot: u16) -> Error {
        let error = Error::new(ErrorKind::Unavailable, format!("no primary serves slot {slot}"));
        error.without_effect().in_context(&self.dialer.config.endpoint)
    }

    pub(crate) fn needs_connection(&self) -> bool {
        let state = lock(&self.state);
        state.ranges.is_empty() || state.nodes.iter().any(|node| node.server.needs_connection())
    }

    pub(crate) fn close(&self) {
        std::mem::take(&mut *lock(&self.state)).nodes.iter().for_each(|node| node.close());
    }

    /// Reads the slots from a node, and returns them.
    pub(super) async fn refresh(self: &Arc<Self>) -> Result<Arc<[SlotRange]>> {
        let result = self.begin_refresh().wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        let result = result.unwrap_or_else(|| Err(runtime_shut_down()));
        result.map_err(|error| error.without_effect().in_context(&self.dialer.config.endpoint))
    }

    /// Starts a refresh in a task, unless one is in progress.
    pub(super) fn begin_refresh(self: &Arc<Self>) -> Refresh {
        let mut state = lock(&self.state);
        let start = match &state.refresh {
            Some((_, refresh)) if refresh.borrow().is_none() && refresh.has_changed().is_ok() => {
                return refresh.clone();
            }
            Some((previous, _)) => Instant::now().max(*previous + REFRESH_INTERVAL),
            None => Instant::now(),
        };
        let (sender, refresh) = watch::channel(None);
        let map = Arc::clone(self);
        tokio::spawn(async move {
            sleep_until(start).await;
            tokio::select! {
                biased;
                () = sender.closed() => {}
                result = map.update() => drop(sender.send_replace(Some(result))),
            }
        });
        state.refresh.insert((start, refresh)).1.clone()
    }

    /// Reads the slots from a node of the known cluster. If only others respond, starts over from the seeds.
    async fn update(self: &Arc<Self>) -> Result<Arc<[SlotRange]>> {
        let members = lock(&self.state).members.clone();
        if !members.is_empty() {
            match self.query_nodes().await {
                Ok(ranges) => return Ok(self.apply(ranges)),
                Err(errors) if !errors.iter().any(is_other_cluster) => return Err(seeds::combine(&errors)),
                Err(_) => {}
            }
        }
        let new_node = |address: &Address| self.new_node(address);
        let Agreement { nodes, ranges } =
            seeds::discover(&self.seeds, &members, new_node, self.dialer.majority_timeout()).await?;
        let previous = std::mem::replace(&mut lock(&self.state).nodes, nodes);
        previous.iter().for_each(|node| node.mark_replaced());
        Ok(self.apply(ranges))
    }

    /// Returns the first valid response of the candidates, or all their errors.
    async fn query_nodes(self: &Arc<Self>) -> Result<Vec<SlotRange>, Vec<Error>> {
        let mut candidates = self.candidates().into_iter().peekable();
        let mut queries = FuturesUnordered::new();
        let mut errors = Vec::new();
        loop {
            queries.extend(candidates.next().map(|address| async move { self.node(&address).slot_ranges().await }));
            tokio::select! {
                result = queries.next() => match result {
                    Some(Ok(ranges)) => return Ok(ranges),
                    Some(Err(error)) => errors.push(error),
                    None => return Err(errors),
                },
                () = sleep(NODE_DELAY), if candidates.peek().is_some() => {}
            }
        }
    }

    /// Returns the primaries, their replicas and the seeds. Another primary comes first each time, because a
    /// partitioned one keeps responding with stale slots.
    fn candidates(&self) -> Vec<Address> {
        let mut state = lock(&self.state);
        state.refreshes = state.refreshes.wrapping_add(1);
        let mut candidates = distinct(state.ranges.iter().map(|(range, _)| &range.primary));
        let first = state.refreshes.checked_rem(candidates.len()).unwrap_or(0);
        candidates.rotate_left(first);
        distinct(candidates.iter().chain(state.ranges.iter().flat_map(|(range, _)| &range.replicas)).chain(&self.seeds))
    }

    fn apply(self: &Arc<Self>, reported: Vec<SlotRange>) -> Arc<[SlotRange]> {
        let state = &mut *lock(&self.state);
        state.members = Members::of(&reported);
        state.nodes.iter().for_each(|node| node.set_cluster(&state.members));
        let mut ranges = Vec::from_iter(reported.iter().map(|it| (it.clone(), state.node(&it.primary, self))));
        ranges.sort_by_key(|(range, _)| *range.slots.start());
        let previous = std::mem::replace(&mut state.ranges, ranges);
        state.moved.clear();
        let is_primary = |node: &Arc<Node>| state.ranges.iter().any(|(_, primary)| Arc::ptr_eq(primary, node));
        for node in Vec::from_iter(state.nodes.extract_if(.., |node| !is_primary(node))) {
            let served = previous.iter().find(|(_, primary)| Arc::ptr_eq(primary, &node));
            if let Some(successor) = served.and_then(|(range, _)| state.owner(*range.slots.start())) {
                self.dialer.log.reconnected(&node.address.to_string(), &successor.address.to_string());
                node.mark_replaced();
            }
        }
        reported.into()
    }
}

/// Removes duplicates, and keeps the order.
pub(super) fn distinct<'a>(addresses: impl Iterator<Item = &'a Address>) -> Vec<Address> {
    let mut distinct = Vec::new();
    for address in addresses {
        if !distinct.contains(address) {
            distinct.push(address.clone());
        }
    }
    distinct
}
