//! Sends the extensions that are due at the same time together: one stream of keep-alives, and one read of their keys.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::KeyValue;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use lock_core::internal::{CallScope, lock};
use lock_core::{ErrorKind, Result};
use tokio::task::yield_now;

use crate::lease::{Lease, Leases};
use crate::store::{found_keys, read_keys};

/// The most extensions in a batch. A follower forwards the keep-alives of a stream to the leader one by one, and even
/// with a distant leader it must respond before the request is resent.
const MAX_SIZE: usize = 4;

/// What an extension has found.
#[derive(Clone)]
pub(super) enum Renewed {
    /// The lease has expired, or may have.
    No,
    /// The lease was renewed. Contains the claim's key, if that exists.
    Yes(Option<KeyValue>),
}

/// Sends a batch. Its members poll it, so it is cancelled with the last of them.
type Request = BoxFuture<'static, Result<Vec<Renewed>>>;

/// The lease and the key of each member. It is `None` once the batch was sent.
type Members = Arc<Mutex<Option<Vec<(Lease, String)>>>>;

/// What the members of a batch have in common: the TTL, and the [timeout](CallScope::min_timeout).
type Group = (Duration, Duration);

pub(crate) struct ExtensionBatches {
    leases: Arc<Leases>,
    latest: Mutex<HashMap<Group, (Members, WeakShared<Request>)>>,
}

impl ExtensionBatches {
    pub(crate) fn new(leases: Arc<Leases>) -> Self {
        Self { leases, latest: Mutex::default() }
    }

    /// Renews the lease of a claim with this TTL, and reads its key.
    pub(super) async fn renew(&self, ttl: Duration, lease: Lease, key: String) -> Result<Renewed> {
        let (request, index) = self.join(ttl, (lease, key.clone()));
        // The first poll sends the batch, so the other tasks that are ready must run before it.
        yield_now().await;
        match request.await {
            Ok(mut results) => Ok(results.swap_remove(index)),
            Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
            // Another member may have caused the error, for example with a key that the user may no longer read.
            Err(_) => Ok(Box::pin(send(&self.leases, ttl, vec![(lease, key)])).await?.swap_remove(0)),
        }
    }

    /// Adds a member to the open batch or to a new one. Returns the batch's request, and the member's index.
    fn join(&self, ttl: Duration, member: (Lease, String)) -> (Shared<Request>, usize) {
        let group = (ttl, CallScope::min_timeout());
        let mut latest = lock(&self.latest);
        if let Some((members, request)) = latest.get(&group)
            && let Some(request) = request.upgrade()
            && let Some(members) = &mut *lock(members)
            && members.len() < MAX_SIZE
        {
            members.push(member);
            return (request, members.len() - 1);
        }
        let members = Arc::new(Mutex::new(Some(vec![member])));
        let request = close_and_send(Arc::clone(&self.leases), ttl, Arc::clone(&members)).boxed().shared();
        latest.retain(|_, (members, _)| Arc::strong_count(members) > 1);
        latest.extend(request.downgrade().map(|weak| (group, (members, weak))));
        (request, 0)
    }
}

async fn close_and_send(leases: Arc<Leases>, ttl: Duration, members: Members) -> Result<Vec<Renewed>> {
    let members = lock(&members).take().expect("a batch is sent once");
    send(&leases, ttl, members).await
}

/// Returns one result for each member.
async fn send(leases: &Leases, ttl: Duration, members: Vec<(Lease, String)>) -> Result<Vec<Renewed>> {
    let (own_leases, keys): (Vec<Lease>, Vec<String>) = members.into_iter().unzip();
    let renewal = leases.renew_and_transact(ttl, &own_leases, read_keys(&keys)).await?;
    let mut found = renewal.response.map(|response| found_keys(&response.value)).unwrap_or_default().into_iter();
    let result = |lease: &Lease| match found.next() {
        Some(key) if renewal.renewed.contains(&lease.id) => Renewed::Yes(key),
        _ => Renewed::No,
    };
    Ok(own_leases.iter().map(result).collect())
}
