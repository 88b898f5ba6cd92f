//! The requests that grant, exchange and revoke leases.
pub(crate) mod pool;

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use lock_core::{Claim, Result};
use tokio::time::timeout;

use crate::EtcdBackend;
use crate::cluster::Cluster;
use crate::cluster::hedging::{HEDGE_DELAY, hedge_delay};
use crate::error::is_lease_not_found;
use crate::lease::pool::{ClaimState, Freshness, Lease, whole_seconds};
use crate::queue::get_key;
use crate::store::get_responses;

/// The shortest time for which a released claim is remembered if one of its requests may still be on its way. The
/// kernel gives up a closed socket after less than two minutes; this is many times that.
const RELEASED_FOR: Duration = Duration::from_secs(15 * 60);

/// How long a client that is being closed waits until unused leases have ended.
const FAREWELL: Duration = Duration::from_millis(500);

/// Ends the leases that nobody needs any more, and closes the connections.
pub(crate) async fn close(etcd: &EtcdBackend) {
    etcd.leases.take_all().into_iter().for_each(|lease| etcd.end_lease(lease.id));
    etcd.background.close();
    // The rest ends by itself.
    let _ = timeout(FAREWELL, etcd.background.wait()).await;
    etcd.cluster.members.iter().for_each(|member| member.close());
}

/// Where leases come from, and how they end.
impl EtcdBackend {
    /// Puts the claim's key under a new lease with the ttl that it asks for. The key and its token stay the same.
    pub(crate) async fn exchange_lease(&self, claim: &Claim, state: ClaimState) -> Result<Option<ClaimState>> {
        let key = self.keys.claim(claim);
        let lease = self.new_lease(claim.ttl).await?;
        let put = PutOptions::new().with_lease(lease.id).with_ignore_value();
        let exchange = Txn::new()
            // Two extensions at once must not undo each other.
            .when([Compare::lease(key.as_str(), CompareOp::Equal, state.lease.id)])
            .and_then([TxnOp::put(key.as_str(), "", Some(put))])
            .or_else([get_key(&key)]);
        let Some(response) = self.transact(exchange, hedge_delay(claim.ttl)).await? else { return Ok(None) };
        // If the request was sent twice, the first one may have done it.
        let mut own = get_responses(&response.value).into_iter().flat_map(|mut own| own.take_kvs());
        if response.value.succeeded() || own.any(|own| own.lease() == lease.id) {
            self.leases.assign(lease, claim.owner);
            self.spare_lease(claim, ClaimState { in_doubt: true, ..state });
            return Ok(Some(ClaimState { lease, ..state }));
        }
        self.leases.put(lease);
        Ok(None)
    }

    /// A lease for the claim, under which there is nothing.
    pub(crate) async fn lease(&self, claim: &Claim, may_reuse: bool) -> Result<(Lease, Freshness)> {
        let (lease, freshness) = match if may_reuse { self.leases.take(claim.ttl) } else { None } {
            Some(idle) => (idle, self.leases.freshness(idle)),
            None => (self.new_lease(claim.ttl).await?, Freshness::New),
        };
        self.leases.assign(lease, claim.owner);
        Ok((lease, freshness))
    }

    /// A new lease with at least this ttl.
    pub(crate) async fn new_lease(&self, ttl: Duration) -> Result<Lease> {
        let (seconds, sent_at) = (whole_seconds(ttl), self.leases.now());
        let granted = self.cluster.request(hedge_delay(ttl), |connection| {
            let mut leases = connection.client.lease_client();
            async move { leases.grant(seconds, None).await }
        });
        let granted = granted.await?.value;
        let lease = Lease { id: granted.id(), ttl: Duration::from_secs(granted.ttl().unsigned_abs()) };
        self.leases.note_renewal(lease, sent_at);
        Ok(lease)
    }

    /// The lease for the marks of released claims, which lasts long enough for all of them. They share it: on an
    /// overloaded cluster many requests get no answer, so there are many marks, and a lease for each would make it
    /// worse.
    pub(crate) async fn lease_of_marks(&self) -> Result<Lease> {
        let mut kept = self.lease_of_marks.lock().await;
        match *kept {
            Some(lease) if self.leases.left(lease) >= RELEASED_FOR => Ok(lease),
            _ => Ok(*kept.insert(self.new_lease(RELEASED_FOR * 2).await?)),
        }
    }

    /// The lease with this id and what is left of it, if it has not ended.
    pub(crate) async fn look_at_lease(&self, id: i64) -> Result<Option<(Lease, Duration)>> {
        let told = self.cluster.request(HEDGE_DELAY, |connection| {
            let mut leases = connection.client.lease_client();
            async move { leases.time_to_live(id, None).await }
        });
        let told = told.await?.value;
        let left = u64::try_from(told.ttl()).ok().map(Duration::from_secs);
        Ok(left.map(|left| (Lease { id, ttl: Duration::from_secs(told.granted_ttl().unsigned_abs()) }, left)))
    }

    /// Keeps a claim's lease for the next claim, or ends it if a late request may still put something under it. Does
    /// nothing if the claim has given the lease back before: it may belong to another claim by now.
    pub(crate) fn spare_lease(&self, claim: &Claim, state: ClaimState) {
        if self.leases.withdraw(state.lease.id, claim.owner) {
            if state.in_doubt { self.end_lease(state.lease.id) } else { self.leases.put(state.lease) }
        }
    }

    /// Ends a lease, with everything that is under it.
    pub(crate) async fn revoke(&self, id: i64) -> Result<()> {
        revoke(&self.cluster, id, HEDGE_DELAY).await
    }

    /// Ends a lease that nobody needs any more. Nobody waits for it: no key is left under it.
    pub(crate) fn end_lease(&self, id: i64) {
        let cluster = Arc::clone(&self.cluster);
        // Otherwise it ends by itself.
        self.background.spawn(async move { revoke(&cluster, id, HEDGE_DELAY * 4).await });
    }
}

async fn revoke(cluster: &Cluster, id: i64, hedge_delay: Duration) -> Result<()> {
    let revoked = cluster.request(hedge_delay, |connection| {
        let mut leases = connection.client.lease_client();
        async move {
            match leases.revoke(id).await {
                // It has ended already.
                Err(error) if is_lease_not_found(&error) => Ok(()),
                revoked => revoked.map(drop),
            }
        }
    });
    revoked.await.map(drop)
}
