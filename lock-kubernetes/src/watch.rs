//! Shares watch requests among a client's subscribers.
//!
//! The first few Leases get a request each, which also works for a foreign Lease and under `resourceNames`, and
//! receives no other lock's events. Since each needs a connection, all further Leases share one request for the whole
//! namespace.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{Stream, stream};
use http_body_util::BodyExt;
use lock_core::internal::lock;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::api::{ApiClient, Request, StreamedBody};
use crate::lease::{KIND_LABEL, Lease};

const MAX_NAMED_WATCHES: usize = 8;

/// How often a watch without subscribers is closed. A waiter subscribes again after each hint.
const IDLE_CHECK: Duration = Duration::from_secs(10);

/// A server that ends each watch immediately gets at most one request in this time.
const MIN_DURATION: Duration = Duration::from_secs(1);

/// The server sends a bookmark about once a minute.
const MAX_SILENCE: Duration = Duration::from_secs(150);

const MAX_EVENT_BYTES: usize = 4 << 20;

/// The running watches, by their path with its selector.
type Registry = Mutex<HashMap<String, Watch>>;

struct Watch {
    is_established: watch::Sender<bool>,
    /// The latest state of each subscribed Lease, by name.
    leases: HashMap<String, watch::Sender<Lease>>,
    _task: AbortOnDropHandle<()>,
}

pub(crate) struct Watches {
    api: Arc<ApiClient>,
    path: String,
    registry: Arc<Registry>,
}

impl Watches {
    pub(crate) fn new(api: Arc<ApiClient>, path: String) -> Self {
        Self { api, path, registry: Arc::default() }
    }

    /// Returns the later states of a Lease, once the server has accepted the watch.
    pub(crate) async fn subscribe(&self, name: String) -> Option<impl Stream<Item = Lease> + use<>> {
        let (mut is_established, states) = self.register(name);
        is_established.wait_for(|is_established| *is_established).await.ok()?;
        Some(stream::unfold(states, |mut states| async {
            states.changed().await.ok()?;
            let lease = states.borrow_and_update().clone();
            Some((lease, states))
        }))
    }

    pub(crate) fn close(&self) {
        lock(&self.registry).clear();
    }

    fn register(&self, name: String) -> (watch::Receiver<bool>, watch::Receiver<Lease>) {
        let mut registry = lock(&self.registry);
        let by_name = format!("{}?fieldSelector=metadata.name%3D{name}", self.path);
        let has_room = registry.len() < MAX_NAMED_WATCHES || registry.contains_key(&by_name);
        let path = if has_room { by_name.clone() } else { format!("{}?labelSelector={KIND_LABEL}%3Dlock", self.path) };
        let watch = registry.entry(path.clone()).or_insert_with(|| {
            let task = WatchTask { api: Arc::clone(&self.api), registry: Arc::clone(&self.registry), path };
            let _task = AbortOnDropHandle::new(tokio::spawn(task.run(Request::get(by_name))));
            Watch { is_established: watch::Sender::new(false), leases: HashMap::new(), _task }
        });
        (watch.is_established.subscribe(), watch.leases.entry(name).or_default().subscribe())
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        self.close();
    }
}

struct WatchTask {
    api: Arc<ApiClient>,
    registry: Arc<Registry>,
    path: String,
}

impl WatchTask {
    async fn run(self, listing: Request) {
        tokio::select! {
            _ = self.follow(&listing) => {}
            _ = self.wait_until_idle() => {}
        }
        // This ends the subscribers' streams.
        lock(&self.registry).remove(&self.path);
    }

    async fn wait_until_idle(&self) -> Option<()> {
        loop {
            sleep(IDLE_CHECK).await;
            let mut registry = lock(&self.registry);
            let leases = &mut registry.get_mut(&self.path)?.leases;
            leases.retain(|_, states| !states.is_closed());
            if leases.is_empty() {
                return None;
            }
        }
    }

    /// Starts at the version of `listing`, and resumes until that fails, as it does if the version has expired.
    async fn follow(&self, listing: &Request) -> Option<()> {
        // A watch without a version would need no listing, but Kubernetes 1.34 refuses it on an older etcd.
        let mut version = version_of(&self.api.send(listing).await.ok()?.into_object("LeaseList").ok()?)?;
        loop {
            let request =
                Request::get(format!("{}&watch=true&allowWatchBookmarks=true&resourceVersion={version}", self.path));
            let response =
                self.api.open_stream(&request).await.ok().filter(|response| response.status().is_success())?;
            lock(&self.registry).get(&self.path)?.is_established.send_replace(true);
            let earliest_end = sleep(MIN_DURATION);
            let can_resume = tokio::select! {
                ended = self.read(response.into_body(), &mut version) => ended.is_some(),
                () = self.api.reconnected.notified() => true,
            };
            earliest_end.await;
            if !can_resume {
                return None;
            }
        }
    }

    /// Dispatches one event per line. Returns `None` after an error.
    async fn read(&self, mut body: StreamedBody, version: &mut String) -> Option<()> {
        let mut buffer = Vec::new();
        while let Ok(Some(frame)) = timeout(MAX_SILENCE, body.frame()).await {
            for piece in frame.ok()?.data_ref()?.split_inclusive(|byte| *byte == b'\n') {
                buffer.extend_from_slice(piece);
                if piece.ends_with(b"\n") || buffer.len() > MAX_EVENT_BYTES {
                    *version = self.dispatch(serde_json::from_slice(&buffer).ok()?)?;
                    buffer.clear();
                }
            }
        }
        Some(())
    }

    /// Returns the event's version. An `ERROR` event has none.
    fn dispatch(&self, mut event: Value) -> Option<String> {
        let version = version_of(&event["object"])?;
        let name = event["object"]["metadata"]["name"].as_str().unwrap_or_default();
        if let Some(states) = lock(&self.registry).get(&self.path)?.leases.get(name) {
            let lease = Lease::parse(event["object"].take()).ok()?;
            states.send_replace(if event["type"] == "DELETED" { lease.deleted() } else { lease });
        }
        Some(version)
    }
}

fn version_of(object: &Value) -> Option<String> {
    object["metadata"]["resourceVersion"].as_str().map(str::to_owned)
}
