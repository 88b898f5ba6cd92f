//! The requests that grant, exchange and revoke leases.
pub(crate) mod pool;

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use lock_core::{Claim, Result};
use tokio::time::timeout;

use crate::EtcdBackend;
use crate::cluster::{Members, PATIENCE};
use crate::error::is_of_lost_lease;
use crate::lease::pool::{Age, Lease, Standing, patience, whole_seconds};
use crate::queue::look_at;
use crate::store::answers;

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
    etcd.members.close();
}

/// Where leases come from, and how they end.
impl EtcdBackend {
    /// Puts the claim's key under a new lease with the ttl that it asks for. The key and its token stay the same.
    pub(crate) async fn exchange_lease(&self, claim: &Claim, standing: Standing) -> Result<Option<Standing>> {
        let key = self.keys.claim(claim);
        let lease = self.new_lease(claim.ttl).await?;
        let put = PutOptions::new().with_lease(lease.id).with_ignore_value();
        let exchange = Txn::new()
            // Two extensions at once must not undo each other.
            .when([Compare::lease(key.as_str(), CompareOp::Equal, standing.lease.id)])
            .and_then([TxnOp::put(key.as_str(), "", Some(put))])
            .or_else([look_at(&key)]);
        let Some(answer) = self.transact(exchange, patience(claim.ttl)).await? else { return Ok(None) };
        // If the request was sent twice, the first one may have done it.
        let mut own = answers(&answer.value).into_iter().flat_map(|mut own| own.take_kvs());
        if answer.value.succeeded() || own.any(|own| own.lease() == lease.id) {
            self.leases.assign(lease, claim.owner);
            self.spare_lease(claim, Standing { is_late: true, ..standing });
            return Ok(Some(Standing { lease, ..standing }));
        }
        self.leases.put(lease);
        Ok(None)
    }

    /// A lease for the claim, under which there is nothing.
    pub(crate) async fn lease(&self, claim: &Claim, may_reuse: bool) -> Result<(Lease, Age)> {
        let (lease, age) = match if may_reuse { self.leases.take(claim.ttl) } else { None } {
            Some(idle) => (idle, self.leases.age(idle)),
            None => (self.new_lease(claim.ttl).await?, Age::New),
        };
        self.leases.assign(lease, claim.owner);
        Ok((lease, age))
    }

    /// A new lease with at least this ttl.
    pub(crate) async fn new_lease(&self, ttl: Duration) -> Result<Lease> {
        let (seconds, asked_at) = (whole_seconds(ttl), self.leases.now());
        let granted = self.members.ask(patience(ttl), |connection| {
            let mut leases = connection.client.lease_client();
            async move { leases.grant(seconds, None).await }
        });
        let granted = granted.await?.value;
        let lease = Lease { id: granted.id(), ttl: Duration::from_secs(granted.ttl().unsigned_abs()) };
        self.leases.note_renewal(lease, asked_at);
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
        let told = self.members.ask(PATIENCE, |connection| {
            let mut leases = connection.client.lease_client();
            async move { leases.time_to_live(id, None).await }
        });
        let told = told.await?.value;
        let left = u64::try_from(told.ttl()).ok().map(Duration::from_secs);
        Ok(left.map(|left| (Lease { id, ttl: Duration::from_secs(told.granted_ttl().unsigned_abs()) }, left)))
    }

    /// Keeps a claim's lease for the next claim, or ends it if a late request may still put something under it. Does
    /// nothing if the claim has given the lease back before: it may belong to another claim by now.
    pub(crate) fn spare_lease(&self, claim: &Claim, standing: Standing) {
        if self.leases.withdraw(standing.lease.id, claim.owner) {
            if standing.is_late { self.end_lease(standing.lease.id) } else { self.leases.put(standing.lease) }
        }
    }

    /// Ends a lease, with everything that is under it.
    pub(crate) async fn revoke(&self, id: i64) -> Result<()> {
        revoke(&self.members, id, PATIENCE).await
    }

    /// Ends a lease that nobody needs any more. Nobody waits for it: no key is left under it.
    pub(crate) fn end_lease(&self, id: i64) {
        let members = Arc::clone(&self.members);
        // Otherwise it ends by itself.
        self.background.spawn(async move { revoke(&members, id, PATIENCE * 4).await });
    }
}

async fn revoke(members: &Members, id: i64, patience: Duration) -> Result<()> {
    let revoked = members.ask(patience, |connection| {
        let mut leases = connection.client.lease_client();
        async move {
            match leases.revoke(id).await {
                // It has ended already.
                Err(error) if is_of_lost_lease(&error) => Ok(()),
                revoked => revoked.map(drop),
            }
        }
    });
    revoked.await.map(drop)
}
