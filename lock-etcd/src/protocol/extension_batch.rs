//! Batches the extensions that are due at the same time. A batch needs one stream of keep-alives, and one read of the
//! claims' keys.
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

/// The maximum number of extensions in a batch. It is small because a follower forwards the keep-alives of a stream to
/// the leader one by one. Even if the leader is distant, the follower must respond to all of them before the request is
/// resent.
const MAX_SIZE: usize = 4;

/// What an extension has found.
#[derive(Clone)]
pub(super) enum Renewed {
    /// The lease has expired, or may have.
    No,
    /// The lease was renewed. Contains the claim's key, if that exists.
    Yes(Option<KeyValue>),
}

/// The future that sends a batch. Only the extensions in the batch poll it, so it is cancelled when all of them are
/// cancelled.
type Request = BoxFuture<'static, Result<Vec<Renewed>>>;

/// One extension: the lease to renew, and the key to read.
struct Item {
    lease: Lease,
    key: String,
}

/// The items of a batch, or `None` once the batch was sent.
type Items = Arc<Mutex<Option<Vec<Item>>>>;

struct Batch {
    items: Items,
    request: WeakShared<Request>,
}

/// What the extensions in a batch have in common.
#[derive(PartialEq, Eq, Hash)]
struct Group {
    ttl: Duration,
    /// See [`CallScope::min_timeout`].
    min_timeout: Duration,
}

pub(crate) struct ExtensionBatches {
    leases: Arc<Leases>,
    latest: Mutex<HashMap<Group, Batch>>,
}

impl ExtensionBatches {
    pub(crate) fn new(leases: Arc<Leases>) -> Self {
        Self { leases, latest: Mutex::default() }
    }

    /// Renews the lease of a claim with this TTL, and reads its key.
    pub(super) async fn renew(&self, ttl: Duration, lease: Lease, key: String) -> Result<Renewed> {
        let (request, index) = self.join(ttl, Item { lease, key: key.clone() });
        // The first poll of `request` sends the batch. Yield before that, so that the other tasks that are ready can
        // add their items.
        yield_now().await;
        match request.await {
            Ok(mut results) => Ok(results.swap_remove(index)),
            Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
            Err(_) => {
                // Retry this item alone, since another item may have caused the error. For example, the user may no
                // longer be allowed to read that item's key.
                let mut results = Box::pin(send(&self.leases, ttl, vec![Item { lease, key }])).await?;
                Ok(results.swap_remove(0))
            }
        }
    }

    /// Adds an item to the open batch or to a new one. Returns the batch's request, and the item's index.
    fn join(&self, ttl: Duration, item: Item) -> (Shared<Request>, usize) {
        let group = Group { ttl, min_timeout: CallScope::min_timeout() };
        let mut latest = lock(&self.latest);
        if let Some(batch) = latest.get(&group)
            && let Some(request) = batch.request.upgrade()
            && let Some(items) = &mut *lock(&batch.items)
            && items.len() < MAX_SIZE
        {
            items.push(item);
            return (request, items.len() - 1);
        }

        let items = Arc::new(Mutex::new(Some(vec![item])));
        let request = close_and_send(Arc::clone(&self.leases), ttl, Arc::clone(&items)).boxed().shared();
        // Forget the finished batches. An unfinished request holds a second reference to its items, so a count of 1
        // means that the batch has finished.
        latest.retain(|_, batch| Arc::strong_count(&batch.items) > 1);
        if let Some(weak) = request.downgrade() {
            latest.insert(group, Batch { items, request: weak });
        }
        (request, 0)
    }
}

async fn close_and_send(leases: Arc<Leases>, ttl: Duration, items: Items) -> Result<Vec<Renewed>> {
    let items = lock(&items).take().expect("a batch is sent once");
    send(&leases, ttl, items).await
}

/// Returns one result for each item.
async fn send(leases: &Leases, ttl: Duration, items: Vec<Item>) -> Result<Vec<Renewed>> {
    let (own_leases, keys): (Vec<Lease>, Vec<String>) = items.into_iter().map(|item| (item.lease, item.key)).unzip();
    let renewal = leases.renew_and_transact(ttl, &own_leases, read_keys(&keys)).await?;
    let Some(response) = renewal.response else { return Ok(vec![Renewed::No; own_leases.len()]) };

    let mut found = found_keys(&response.value).into_iter();
    let mut results = Vec::with_capacity(own_leases.len());
    for lease in &own_leases {
        results.push(match found.next() {
            Some(key) if renewal.renewed.contains(&lease.id) => Renewed::Yes(key),
            _ => Renewed::No,
        });
    }
    Ok(results)
}
