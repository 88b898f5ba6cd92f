//! Grants, renews and revokes etcd leases. The server deletes a lease's keys when it expires or is revoked.
mod pool;

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_client::Txn;
use lock_core::{Claim, Error, Result};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

pub(crate) use self::pool::{First, Freshness, Lease};
use self::pool::{LeasePool, whole_seconds};
use crate::cluster::{Cluster, HEDGE_DELAY, Response, hedge_delay};
use crate::connection::Connection;
use crate::error::{ClientResult, none_if_lease_not_found};
use crate::store::{TxnOutcome, send_txn};

/// The minimum lifetime of a tombstone, which has to outlast any request in flight. The kernel stops retransmitting the
/// data of a closed socket after less than two minutes, so this leaves a wide margin.
const MIN_TOMBSTONE_TTL: Duration = Duration::from_secs(15 * 60);

/// How long `close` waits for the revocation of unused leases. A lease that is not revoked by then expires later.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) struct Leases {
    cluster: Arc<Cluster>,
    pub(crate) pool: LeasePool,
    for_tombstones: Mutex<Option<Lease>>,
    revocations: TaskTracker,
}

/// The result of [`Leases::renew_and_transact`].
pub(crate) struct Renewal {
    /// The IDs of the leases that were renewed. The others have expired, or may have.
    pub(crate) renewed: HashSet<i64>,
    pub(crate) response: TxnOutcome,
}

/// A lease that has not expired.
pub(crate) struct LiveLease {
    pub(crate) lease: Lease,
    pub(crate) remaining: Duration,
}

impl Leases {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, pool: LeasePool::new(), for_tombstones: Mutex::new(None), revocations: TaskTracker::new() }
    }

    /// Returns a new lease with at least this TTL.
    pub(crate) async fn grant(&self, ttl: Duration) -> Result<Lease> {
        let sent_at = self.pool.clock.now();
        let grant =
            async |connection: Arc<Connection>| connection.client.lease_client().grant(whole_seconds(ttl), None).await;
        let granted = self.cluster.request(hedge_delay(ttl), grant).await?.value;
        let lease = Lease { id: granted.id(), ttl: Duration::from_secs(granted.ttl().unsigned_abs()) };
        self.pool.record_renewal(lease, sent_at);
        Ok(lease)
    }

    /// Assigns a lease that has no keys to the claim. That is an idle lease from the pool if `may_reuse` is set and the
    /// pool has a suitable one, and a new lease otherwise.
    pub(crate) async fn assign(&self, claim: &Claim, may_reuse: bool) -> Result<(Lease, Freshness)> {
        let idle = if may_reuse { self.pool.take(claim.ttl) } else { None };
        let (lease, freshness) = match idle {
            Some(idle) => (idle, self.pool.freshness(idle)),
            None => (self.grant(claim.ttl).await?, Freshness::New),
        };
        self.pool.assign(lease, claim.owner);
        Ok((lease, freshness))
    }

    /// Takes a lease back from a claim, and keeps it for the next claim. If `in_doubt` is set, a request in flight may
    /// still attach a key to the lease, so the lease is revoked instead.
    ///
    /// Does nothing if the claim has already returned the lease, since another claim may have it by now.
    pub(crate) fn recycle(&self, claim: &Claim, lease: Lease, in_doubt: bool) {
        let was_assigned = self.pool.unassign(lease.id, claim.owner);
        if !was_assigned {
            return;
        }
        if in_doubt {
            self.revoke_in_background(lease.id);
        } else {
            self.keep(lease);
        }
    }

    /// Keeps a lease for the next claim. The lease must have no keys, and there must be no request in flight that could
    /// attach one.
    pub(crate) fn keep(&self, lease: Lease) {
        if let Some(surplus) = self.pool.put(lease) {
            self.revoke_in_background(surplus.id);
        }
    }

    /// Returns the lease that all tombstones share.
    ///
    /// On an overloaded cluster, many requests get no response, which leads to many tombstones. Granting a lease for
    /// each tombstone would add to the load.
    pub(crate) async fn tombstone_lease(&self) -> Result<Lease> {
        let mut current = self.for_tombstones.lock().await;
        if let Some(lease) = *current
            && self.pool.remaining(lease) >= MIN_TOMBSTONE_TTL
        {
            return Ok(lease);
        }
        let lease = self.grant(MIN_TOMBSTONE_TTL * 2).await?;
        *current = Some(lease);
        Ok(lease)
    }

    pub(crate) async fn discard_tombstone_lease(&self) {
        self.for_tombstones.lock().await.take();
    }

    /// Renews `leases`, and executes a transaction concurrently. `ttl` is the TTL of the claims that own the leases.
    ///
    /// Both requests go to the same member, so that the transaction confirms the renewal. A renewal alone proves
    /// nothing, because a partitioned member still renews leases until it notices the partition. No transaction
    /// succeeds on such a member.
    pub(crate) async fn renew_and_transact(&self, ttl: Duration, leases: &[Lease], txn: Txn) -> Result<Renewal> {
        let attempts = AtomicUsize::new(0);
        let request = self.cluster.request(hedge_delay(ttl), async |connection| {
            attempts.fetch_add(1, Ordering::Relaxed);
            let sent_at = self.pool.clock.now();
            let transaction = send_txn(Arc::clone(&connection), txn.clone());
            let (renewed, response) = tokio::try_join!(self.keep_alive(&connection, leases), transaction)?;
            for lease in leases.iter().filter(|lease| renewed.contains(&lease.id)) {
                self.pool.record_renewal(*lease, sent_at);
            }
            Ok((renewed, response))
        });
        // The server may have rejected the renewal and still applied the transaction.
        let (renewed, response) = request.await.map_err(Error::with_possible_effect)?.value;
        let was_resent = attempts.into_inner() > 1;
        Ok(Renewal { renewed, response: response.map(|value| Response { value, was_resent }) })
    }

    /// Sends keep-alives, and returns the IDs of the leases whose responses prove a renewal.
    async fn keep_alive(&self, connection: &Connection, leases: &[Lease]) -> ClientResult<HashSet<i64>> {
        let pending_since = Vec::from_iter(leases.iter().map(|lease| self.pool.start_keep_alive(*lease)));
        let mut renewed = connection.keep_alive(leases.iter().map(|lease| lease.id).collect()).await?;
        for (&lease, since) in leases.iter().zip(pending_since) {
            let is_timely = self.pool.finish_keep_alive(lease, since);
            if !is_timely || self.pool.freshness(lease) == Freshness::MaybeExpired {
                renewed.remove(&lease.id);
            }
        }
        Ok(renewed)
    }

    /// Revokes a lease that has no keys. No caller needs the result, since the lease expires anyway if the revocation
    /// fails.
    pub(crate) fn revoke_in_background(&self, id: i64) {
        let cluster = Arc::clone(&self.cluster);
        self.revocations.spawn(async move { revoke(&cluster, id, HEDGE_DELAY * 4).await });
    }

    /// Revokes the idle leases.
    pub(crate) async fn close(&self) {
        for lease in self.pool.take_all() {
            self.revoke_in_background(lease.id);
        }
        self.revocations.close();
        let _ = timeout(CLOSE_TIMEOUT, self.revocations.wait()).await;
    }
}

/// Reads a lease and its remaining time. Returns `None` if the lease has expired.
pub(crate) async fn time_to_live(cluster: &Cluster, id: i64) -> Result<Option<LiveLease>> {
    let read = async |connection: Arc<Connection>| connection.client.lease_client().time_to_live(id, None).await;
    let response = cluster.request(HEDGE_DELAY, read).await?.value;
    let lease = Lease { id, ttl: Duration::from_secs(response.granted_ttl().unsigned_abs()) };
    // The server reports a negative TTL for an expired lease.
    let Ok(seconds) = u64::try_from(response.ttl()) else { return Ok(None) };
    Ok(Some(LiveLease { lease, remaining: Duration::from_secs(seconds) }))
}

/// Revokes a lease, unless it has already expired.
pub(crate) async fn revoke(cluster: &Cluster, id: i64, hedge_delay: Duration) -> Result<()> {
    let revoke =
        async |connection: Arc<Connection>| none_if_lease_not_found(connection.client.lease_client().revoke(id).await);
    cluster.request(hedge_delay, revoke).await.map(drop)
}
