//! The service of a store under test, and the hooks that are derived from the store.
use std::fmt;
use std::sync::Arc;

use lock_core::{LockName, OwnerId};
use lock_record::{Kind, RecordBackend, Store};

use super::erased::erase;
use super::hooks::StoreHooks;
use crate::suite::network::{Link, Network};
use crate::suite::service::{Entry, Service};

/// A running service with a [`Store`], for [`Suite::for_store`](crate::Suite::for_store).
///
/// Each hook enables further cases. A run lists the rules that it has not checked for lack of one. For the hooks that
/// any backend can have, convert it with [`Service::from`]. The result already has [`Service::with_evict`] and
/// [`Service::with_look`], which use the store.
#[non_exhaustive]
pub struct StoreService {
    service: Service,
    hooks: StoreHooks,
}

impl StoreService {
    /// Creates a service without hooks.
    ///
    /// `open` creates a new store on each call, as a separate client would. All must share the same records. It can be
    /// called outside a runtime.
    pub fn new<S: Store>(open: impl Fn() -> S + Send + Sync + 'static) -> Self {
        let open = Arc::new(open);
        let for_backend = Arc::clone(&open);
        let for_evict = Arc::clone(&open);
        let for_look = Arc::clone(&open);
        let service = Service::new(move || RecordBackend::<S>::new(for_backend()))
            .with_evict(move |name| evict(for_evict(), name))
            .with_look(move |name| entries(for_look(), name));
        Self { service, hooks: StoreHooks { open: Box::new(move || erase(open())), link: None, rejected: None } }
    }

    /// Sets the hook that injects network faults, like [`Service::with_link`]. [`link()`](crate::relay::link) provides
    /// the relay. The rules for the server's time need it too: a delay shows on which side a clock was read.
    #[must_use]
    pub fn with_link<S, L>(mut self, open: impl Fn() -> (S, L) + Send + Sync + 'static) -> Self
    where
        S: Store,
        L: Fn(Network) + Send + Sync + 'static,
    {
        let open = Arc::new(open);
        let for_backend = Arc::clone(&open);
        self.service = self.service.with_link(move || {
            let (store, set) = for_backend();
            (RecordBackend::<S>::new(store), set)
        });
        self.hooks.link = Some(Box::new(move || {
            let (store, set) = open();
            (erase(store), Link::new(set))
        }));
        self
    }

    /// Sets the hook that opens a store whose requests the server rejects, for example because its database or bucket
    /// does not exist, or its user has no permissions.
    #[must_use]
    pub fn with_rejected_client<S: Store>(mut self, open: impl Fn() -> S + Send + Sync + 'static) -> Self {
        self.hooks.rejected = Some(Box::new(move || erase(open())));
        self
    }
}

impl From<StoreService> for Service {
    fn from(store: StoreService) -> Self {
        Self { store: Some(store.hooks), ..store.service }
    }
}

impl fmt::Debug for StoreService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreService").finish_non_exhaustive()
    }
}

async fn evict(store: impl Store, name: LockName) {
    let key = Kind::Lock.key(&name);
    loop {
        let stored = store.read(&key).await.expect("the read failed").stored.expect("the lock has no record");
        let mut record = stored.record.expect("the record is invalid");
        record.holders.clear();
        record.nonce = OwnerId::random().to_string();
        let written = store.write(&key, Some(&stored.version), &record).await.expect("the write failed");
        if written.is_some() {
            store.close();
            return;
        }
    }
}

async fn entries(store: impl Store, name: LockName) -> Vec<Entry> {
    let snapshot = store.read(&Kind::Lock.key(&name)).await.expect("the read failed");
    store.close();
    let Some(stored) = snapshot.stored else { return Vec::new() };
    let record = stored.record.expect("the record is invalid");
    let holder_deadlines = record.holders.iter().map(|entry| entry.deadline);
    let waiter_deadlines = record.waiters().map(|(_, deadline)| deadline);
    let deadlines = holder_deadlines.chain(waiter_deadlines);
    let remaining = deadlines.map(|deadline| deadline.since(snapshot.now)).filter(|left| !left.is_zero());
    remaining.map(|remaining| Entry::new().with_remaining(remaining)).collect()
}
