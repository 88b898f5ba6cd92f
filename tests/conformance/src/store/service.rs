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
/// Each hook enables further cases. A run lists the store rules that it could not check because a hook was missing.
///
/// To add the hooks that any backend can have, convert this value with [`Service::from`]. The resulting service already
/// has the hooks [`Service::with_evict`] and [`Service::with_look`], both implemented with the store.
#[non_exhaustive]
pub struct StoreService {
    service: Service,
    hooks: StoreHooks,
}

impl StoreService {
    /// Creates a service without hooks.
    ///
    /// `open` creates a new store on each call, as a separate client would. All of these stores must share the same
    /// records. The suite may call `open` outside an async runtime.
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
    /// the relay.
    ///
    /// The cases that check the server's time also need this hook. They delay responses to find out whether a time was
    /// read from the server's clock or from the client's.
    #[must_use]
    pub fn with_link<S, L>(mut self, open: impl Fn() -> (S, L) + Send + Sync + 'static) -> Self
    where
        S: Store,
        L: Fn(Network) + Send + Sync + 'static,
    {
        let open = Arc::new(open);
        let for_backend = Arc::clone(&open);
        self.service = self.service.with_link(move || {
            let (store, set_network) = for_backend();
            (RecordBackend::<S>::new(store), set_network)
        });
        self.hooks.link = Some(Box::new(move || {
            let (store, set_network) = open();
            (erase(store), Link::new(set_network))
        }));
        self
    }

    /// Sets the hook that opens a store whose requests the server rejects. For example, the store could use a database
    /// or bucket that does not exist, or a user without permissions.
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

/// Removes all holders from the lock's record. Starts over if the write conflicts with another client's.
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

/// Returns an entry for each holder and waiter of the lock that has not expired.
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
