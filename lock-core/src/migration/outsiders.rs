//! Finds the clients that hold or wait for a lock on only one of the two services.
//!
//! A migrating client puts a marker in the label of each claim, so a claim without the marker is from an outsider. Two
//! other kinds of claim are only suspects, and are reported only if they are still there after a second:
//!
//! - a holder that has the marker, but has a grant on only one service
//! - a waiter whose label the service does not store
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::clients::Clients;
use super::holders::owners;
use super::pair::{Pair, Side};
use super::record::Id;
use crate::backend::{TRIAL_PREFIX, is_in_namespace};
use crate::{Error, ErrorKind, Holder, LockName, OwnerId, Result};

/// The delays before suspects are read again.
const DELAYS: [Duration; 3] = [Duration::from_millis(50), Duration::from_millis(200), Duration::from_millis(750)];

const CONCURRENT_READS: usize = 32;

/// The locks that lockctl itself acquires on a single service.
const OWN_LOCKS: [&str; 2] = ["lockctl/migration", "lockctl/token-offset"];

/// The result of [`Migration::outsiders`](super::Migration::outsiders).
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Outsiders {
    /// The claims of the outsiders.
    pub claims: Vec<Outsider>,
    /// Set if a service could not list the waiters of a held lock. `claims` may then lack some waiters.
    pub waiters_error: Option<Error>,
}

/// A claim of a client that certainly or possibly lacks the migration's configuration.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Outsider {
    /// 0 for the old service, and 1 for the new one.
    pub service: usize,
    /// What the claim does there.
    pub activity: Activity,
    /// What the service shows of the claim.
    pub claim: Holder,
    is_suspect: bool,
}

/// What the claim of an [`Outsider`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// It holds the lock.
    Holds,
    /// It waits for the lock, as a standby does.
    Waits,
    /// It waits for the lock, and the service does not show whether its client takes part in the migration.
    WaitsUnidentified,
}

impl Outsider {
    fn key(&self) -> (Activity, usize, LockName, String) {
        (self.activity, self.service, self.claim.name.clone(), self.claim.owner.clone())
    }
}

pub(super) async fn find(clients: &Clients, id: &Id) -> Result<Outsiders> {
    let mut listed = clients.on_both(async |client| client.list("").await).await?;
    for side in Side::BOTH {
        // Ignore our own locks, and those in namespaces, since each namespace has its own migration.
        listed[side].retain(|holder| !is_own_lock(&holder.name) && !is_in_namespace(&holder.name));
    }
    let names = BTreeSet::from_iter(listed.old.iter().chain(&listed.new).map(|holder| holder.name.clone()));
    let mut found = read_locks(clients, id, names).await?;
    // Also report the unmarked holders from the listing. A short job may have released its lock since the listing, in
    // which case `read_locks` has missed it.
    for (side, holders) in listed.with_sides() {
        let service = side.position();
        for claim in holders {
            if !id.is_marked(&claim) {
                found.claims.push(Outsider { service, activity: Activity::Holds, claim, is_suspect: false });
            }
        }
    }
    for delay in DELAYS {
        let suspects = found.claims.iter().filter(|outsider| outsider.is_suspect);
        let names = BTreeSet::from_iter(suspects.map(|outsider| outsider.claim.name.clone()));
        if names.is_empty() {
            break;
        }
        tokio::time::sleep(delay).await;
        let remaining = BTreeSet::from_iter(read_locks(clients, id, names).await?.claims.iter().map(Outsider::key));
        found.claims.retain(|outsider| !outsider.is_suspect || remaining.contains(&outsider.key()));
    }
    found.claims.sort_by_cached_key(Outsider::key);
    found.claims.dedup_by_key(|outsider| outsider.key());
    Ok(found)
}

/// Returns whether `name` is one of lockctl's own locks or a trial lock. A trial lock does not indicate an outsider:
/// every client acquires one on each service when it connects, regardless of its configuration.
fn is_own_lock(name: &LockName) -> bool {
    let digits = name.as_str().strip_prefix(TRIAL_PREFIX).and_then(|rest| rest.split(' ').next());
    OWN_LOCKS.contains(&name.as_str()) || digits.is_some_and(|digits| digits.parse::<OwnerId>().is_ok())
}

async fn read_locks(clients: &Clients, id: &Id, names: BTreeSet<LockName>) -> Result<Outsiders> {
    let locks = stream::iter(names).map(|name| read_lock(clients, id, name)).buffer_unordered(CONCURRENT_READS);
    let joined = locks.try_fold(Outsiders::default(), async |mut all, lock| {
        all.claims.extend(lock.claims);
        all.waiters_error = all.waiters_error.or(lock.waiters_error);
        Ok(all)
    });
    joined.await
}

async fn read_lock(clients: &Clients, id: &Id, name: LockName) -> Result<Outsiders> {
    let holders = clients.on_both(async |client| client.lock(name.clone()).holders().await).await?;
    let holding = Pair { old: owners(&holders.old), new: owners(&holders.new) };
    let holds = |side: Side, claim: &Holder| holding[side].contains(&claim.owner);
    let has_outsider_on_new = holders.new.iter().any(|holder| !id.is_marked(holder));
    let mut found = Outsiders::default();
    for side in Side::BOTH {
        if holders[side].is_empty() {
            continue;
        }
        let service = side.position();
        // A migrating client keeps the old service's lock while it waits for an outsider on the new service. It then
        // has only one grant, but still follows the protocol.
        let is_blocked = side == Side::Old && has_outsider_on_new;
        for mut claim in holders[side].iter().cloned() {
            let is_marked = id.unmark(&mut claim);
            let follows_protocol = is_marked && (holds(side.other(), &claim) || is_blocked);
            if !follows_protocol {
                found.claims.push(Outsider { service, activity: Activity::Holds, claim, is_suspect: is_marked });
            }
        }
        let name = name.clone();
        let response = clients[side].call_backend(async move |backend| backend.queued_claims(&name).await).await;
        let queue = match response.map_err(|error| error.in_context(side.role())) {
            Ok(queue) => queue,
            Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => {
                found.waiters_error.get_or_insert(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        for claim in queue {
            if holds(side, &claim) || id.is_marked(&claim) {
                continue;
            }
            // A service that stores no process ID for a waiter does not store its label either.
            let is_suspect = claim.pid.is_none();
            let activity = if is_suspect { Activity::WaitsUnidentified } else { Activity::Waits };
            found.claims.push(Outsider { service, activity, claim: claim.into_waiter(), is_suspect });
        }
    }
    Ok(found)
}
