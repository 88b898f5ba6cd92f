//! Sends each request to the primary of its slot in a Redis Cluster.
//!
//! The cluster client of the `redis` crate is not used, because it resends any request whose response was lost.
//!
//! If a holder's old node is removed before its next extension, it notices a force-release only at that extension.
pub(super) mod list;
mod membership;
mod node;
pub(super) mod preflight;
mod responses;
mod seeds;
mod slot_map;

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Address, Claim, Error, ErrorKind, LockName, Release, Result, Watching};
use tokio::time::timeout;

use self::node::Node;
use self::responses::Redirect;
use self::slot_map::SlotMap;
use crate::connection::dial::Dialer;
use crate::hash_slot::{slot_of, suffix_for};
use crate::protocol::GrantFilter;
use crate::server::Server;

/// The maximum number of times that one request is sent. The limit is needed because nodes that disagree about a slot
/// can redirect to each other endlessly.
const ATTEMPTS: usize = 5;

/// How long a failed request waits for a refresh of the slot map, which might name another primary to try.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);

/// The nodes of one cluster.
pub(crate) struct Cluster {
    pub(super) map: Arc<SlotMap>,
}

/// Where a request is sent.
struct Route {
    node: Arc<Node>,
    /// Whether the node is importing the slot, and does not own it yet.
    is_importing: bool,
}

impl Route {
    fn to_owner(node: Arc<Node>) -> Self {
        Self { node, is_importing: false }
    }

    fn server(&self) -> &Server {
        if self.is_importing { &self.node.importer } else { &self.node.server }
    }
}

impl Cluster {
    pub(crate) fn new(seeds: Vec<Address>, dialer: Dialer) -> Self {
        Self { map: Arc::new(SlotMap::new(seeds, dialer)) }
    }

    /// Returns a hash tag for each primary. Fails if a slot has no primary.
    pub(crate) async fn shard_suffixes(&self) -> Result<Vec<String>> {
        let ranges = self.map.refresh().await?;
        if let Some(slot) = self.map.missing_slot(ranges.iter().map(|range| &range.slots)) {
            return Err(self.map.unserved(slot));
        }
        Ok(self.map.primaries(&ranges).iter().map(|primary| suffix_for(primary.last_slot)).collect())
    }

    /// Runs `request` on the primary that has the keys of `name`.
    ///
    /// The request goes to another node only if the previous one certainly did not run it. The rare steps are boxed, to
    /// keep the future small.
    pub(crate) async fn on_server_of<T>(
        &self,
        name: &LockName,
        request: impl AsyncFnOnce(&Server) -> Result<T> + Copy,
    ) -> Result<T> {
        let slot = slot_of(&self.map.dialer.config.prefix, name.as_str());
        let owner = match self.map.owner(slot) {
            Some(owner) => owner,
            None => Box::pin(self.discover(slot)).await?,
        };
        let mut route = Route::to_owner(owner);
        let mut attempts = 0;
        loop {
            attempts += 1;
            let error = match route.node.run(route.server(), request).await {
                Err(error) if may_be_misrouted(&error, route.server()) => error,
                result => return result,
            };
            if !error.had_no_effect() || attempts == ATTEMPTS {
                self.map.begin_refresh();
                return Err(error);
            }
            route = Box::pin(self.next_route(slot, &route, error)).await?;
        }
    }

    /// Releases a claim.
    ///
    /// While the lock's slot migrates, only the keys that store the grant can be used, so this just deletes the grant.
    /// That is not enough for a claim that needs a tombstone or has a place. Such a claim still gets the original
    /// error, which makes the client retry the release.
    pub(crate) async fn release(&self, claim: &Claim) -> Result<Release> {
        match self.on_server_of(&claim.name, async |server| server.release(claim).await).await {
            Err(error) if responses::is_try_again(&error) => {
                let result = Box::pin(self.delete_grant(&claim.name, GrantFilter::of(claim))).await;
                if claim.unsure || claim.place.is_some() { Err(error.with_possible_effect()) } else { result }
            }
            result => result,
        }
    }

    pub(crate) async fn force_release(&self, name: &LockName, filter: GrantFilter) -> Result<Release> {
        match self.on_server_of(name, async |server| server.force_release(name, filter).await).await {
            Err(error) if responses::is_try_again(&error) => self.delete_grant(name, filter).await,
            result => result,
        }
    }

    async fn delete_grant(&self, name: &LockName, filter: GrantFilter) -> Result<Release> {
        self.on_server_of(name, async |server| server.requests().await?.delete_grant(name, filter).await).await
    }

    pub(crate) async fn watch(&self, claim: &Claim, what: Watching) -> Result<()> {
        self.on_server_of(&claim.name, async |server| server.try_watch(claim, what).await).await
    }

    async fn discover(&self, slot: u16) -> Result<Arc<Node>> {
        self.map.refresh().await?;
        self.map.owner(slot).ok_or_else(|| self.map.unserved(slot))
    }

    /// Returns where to resend a request that the `failed` route has not run, or `error` if there is no other route.
    async fn next_route(&self, slot: u16, failed: &Route, error: Error) -> Result<Route> {
        match Redirect::parse(&error, &failed.node.address) {
            Some(Redirect::Ask(address)) => Ok(Route { node: self.map.node(&address), is_importing: true }),
            Some(Redirect::Moved(address)) => {
                let owner = self.map.node(&address);
                self.map.set_owner(slot, &owner);
                // Other slots have probably moved too.
                self.map.begin_refresh();
                Ok(Route::to_owner(owner))
            }
            None if failed.is_importing => Err(error),
            None => {
                let _ = timeout(REFRESH_TIMEOUT, self.map.refresh()).await;
                match self.map.owner(slot) {
                    Some(owner) if !Arc::ptr_eq(&owner, &failed.node) => Ok(Route::to_owner(owner)),
                    _ => Err(error),
                }
            }
        }
    }
}

/// Returns whether `error` might mean that the request's slot is served by a node other than `server`.
fn may_be_misrouted(error: &Error, server: &Server) -> bool {
    if error.retry_after().is_some() {
        // Only a lock delay sets `retry_after`. So `server` does own the slot, and its lock delay is running.
        return false;
    }
    if error.kind() == ErrorKind::Unavailable && !responses::is_try_again(error) {
        return true;
    }
    // If the server has rejected the connection, it might be an unrelated server that has taken over the address of a
    // removed node.
    error.had_no_effect() && server.needs_connection()
}
