//! Inspects and lists locks. A grant counts only if a majority stores it, or may store it.
//!
//! A grant expires when a majority no longer stores it. A server that has not responded may have received an extension
//! that the others missed, so it is assumed to have the longest TTL. The reported remaining time is therefore never too
//! short.
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use lock_core::{ErrorKind, FencingToken, Holder, LockName, Mode, Result, report_progress};
use lock_redis::parts::{SHARED, StoredGrant};

use crate::broadcast::Servers;
use crate::broadcast::responses::{Response, always_usable, into_successes, successes};
use crate::broadcast::tally::most_common;
use crate::error::require_majority;
use crate::instance::Instance;

/// How many locks a listing inspects concurrently.
const CONCURRENT_INSPECTIONS: usize = 256;

/// Returns the holder that a majority stores, or may store. Proposals without a majority are not shown.
pub(crate) async fn inspect<I: Instance>(servers: &Servers<I>, name: &LockName) -> Result<Option<Holder>> {
    Ok(holders(servers, name).await?.into_iter().next())
}

/// Like [`inspect`], but returns all readers, sorted by token.
pub(crate) async fn holders<I: Instance>(servers: &Servers<I>, name: &LockName) -> Result<Vec<Holder>> {
    let majority = servers.majority();
    let is_enough = |responses: &[Response<Option<StoredGrant>>]| {
        let missing = responses.len() - successes(responses).count();
        let copies = most_common(successes(responses).flatten()).map_or(0, |(_, copies)| copies);
        let is_held = copies >= majority;
        let is_free = copies + missing < majority;
        is_held || is_free
    };
    let responses = servers.broadcast(|server| server.inspect(name.clone()), is_enough, always_usable).await;
    let missing = require_majority(&responses)?;

    let Some(stored) = majority_grant(successes(&responses).flatten(), missing, majority) else {
        return Ok(Vec::new());
    };
    if stored.value != SHARED || !servers.can_share() {
        return Ok(vec![stored.holder(name.clone())]);
    }
    match Box::pin(readers(servers, name)).await {
        // The user may have permission to read only exclusive locks. Report the lock without its readers, so that one
        // shared lock does not fail a whole listing.
        Err(error) if error.kind() == ErrorKind::Denied => {
            Ok(vec![stored.holder(name.clone()).with_mode(Mode::Shared)])
        }
        result => result,
    }
}

/// Returns the grant that has a majority, assuming that the `missing` servers store it too. Such a grant may be
/// blocking other clients.
fn majority_grant<'a>(
    grants: impl Iterator<Item = &'a StoredGrant> + Clone,
    missing: usize,
    majority: usize,
) -> Option<StoredGrant> {
    let (grant, _) = most_common(grants.clone())?;
    let mut ttls = grants.filter(|copy| copy.value == grant.value).map(|copy| copy.left).collect::<Vec<_>>();
    ttls.sort_unstable_by_key(|ttl| Reverse(ttl.unwrap_or(Duration::MAX)));
    let left = last_of_majority(&ttls, missing, majority)?;
    Some(StoredGrant { left, ..grant.clone() })
}

/// Returns the copy of a grant whose expiry leaves the grant without a majority, or `None` if the grant cannot have a
/// majority. `copies` must be sorted with the longest TTL first. The `missing` servers are assumed to store copies with
/// even longer TTLs.
fn last_of_majority<T: Copy>(copies: &[T], missing: usize, majority: usize) -> Option<T> {
    let needed = majority - missing;
    copies.get(needed - 1).copied()
}

/// Returns the readers whose grants have a majority, assuming that the missing servers store those grants too.
async fn readers<I: Instance>(servers: &Servers<I>, name: &LockName) -> Result<Vec<Holder>> {
    let majority = servers.majority();
    let is_enough = |responses: &[Response<Vec<Holder>>]| {
        successes(responses).count() >= majority && copies_by_grant(responses).all(|copies| copies.len() >= majority)
    };
    let responses = servers.broadcast(|server| server.holders(name.clone()), is_enough, always_usable).await;
    let missing = require_majority(&responses)?;
    Ok(copies_by_grant(&responses).filter_map(|copies| last_of_majority(&copies, missing, majority)).cloned().collect())
}

/// Returns one list for each grant, in the order of their tokens. A list contains the servers' copies of that grant,
/// with the longest remaining TTL first.
fn copies_by_grant(responses: &[Response<Vec<Holder>>]) -> impl Iterator<Item = Vec<&Holder>> {
    let mut grants = BTreeMap::<(Option<FencingToken>, &str), Vec<&Holder>>::new();
    for holder in successes(responses).flatten() {
        grants.entry((holder.token, &holder.owner)).or_default().push(holder);
    }
    grants.into_values().map(|mut copies| {
        copies.sort_unstable_by_key(|holder| Reverse(holder.remaining.unwrap_or(Duration::MAX)));
        copies
    })
}

/// Returns whether a majority confirms that the lock is held with a token lower than `token`.
pub(crate) async fn is_held_below<I: Instance>(servers: &Servers<I>, name: &LockName, token: FencingToken) -> bool {
    let is_below =
        |stored: &Option<StoredGrant>| stored.as_ref().and_then(StoredGrant::token).is_some_and(|held| held < token);
    let is_confirmed = |responses: &[Response<Option<StoredGrant>>]| {
        successes(responses).filter(|stored| is_below(stored)).count() >= servers.majority()
    };
    let is_refuted = |responses: &[Response<Option<StoredGrant>>]| {
        successes(responses).filter(|stored| !is_below(stored)).count() >= servers.majority()
    };
    let is_enough = |responses: &[_]| is_confirmed(responses) || is_refuted(responses);
    let responses = servers.broadcast(|server| server.inspect(name.clone()), is_enough, always_usable).await;
    is_confirmed(&responses)
}

/// Returns all holders that [`inspect`] would show, sorted by lock name.
///
/// Once a majority of the servers has been scanned, the remaining scans are cancelled. No lock is missed, because every
/// majority includes at least one server that stores a held lock.
pub(crate) async fn list<I: Instance>(servers: &Servers<I>, prefix: &str) -> Result<Vec<Holder>> {
    let scan = |server: &Arc<I>| Arc::clone(server).list(prefix.to_owned()).map(Some);
    let mut scans = servers.instances.iter().map(scan).collect::<FuturesUnordered<_>>();
    let mut responses = Vec::new();
    while successes(&responses).count() < servers.majority()
        && let Some(response) = scans.next().await
    {
        responses.push(response);
    }
    drop(scans);
    responses.resize(servers.instances.len(), None);
    let missing = require_majority(&responses)?;

    let mut by_name = BTreeMap::<LockName, Vec<StoredGrant>>::new();
    for (name, stored) in into_successes(responses).flatten() {
        by_name.entry(name).or_default().push(stored);
    }
    let lookups = stream::iter(by_name).map(|(name, grants)| listed_holder(servers, name, grants, missing));
    let holders: Vec<Option<Holder>> = lookups.buffered(CONCURRENT_INSPECTIONS).try_collect().await?;
    Ok(holders.into_iter().flatten().collect())
}

/// Returns the holder of a lock for which the scans have found `grants`. If `grants` shows an exclusive grant on a
/// majority, that is enough. Otherwise this function inspects the lock.
async fn listed_holder<I: Instance>(
    servers: &Servers<I>,
    name: LockName,
    grants: Vec<StoredGrant>,
    missing: usize,
) -> Result<Option<Holder>> {
    let is_certain = most_common(grants.iter()).is_some_and(|(_, copies)| copies >= servers.majority());
    if is_certain
        && let Some(stored) = majority_grant(grants.iter(), missing, servers.majority())
        && stored.value != SHARED
    {
        return Ok(Some(stored.holder(name)));
    }
    let holder = inspect(servers, &name).await?;
    report_progress();
    Ok(holder)
}
