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

struct Subscription {
    is_established: watch::Receiver<bool>,
    states: watch::Receiver<Lease>,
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
        let Subscription { mut is_established, states } = self.register(name);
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

    fn register(&self, name: String) -> Subscription {
        let mut registry = lock(&self.registry);
        let by_name = format!("{}?fieldSelector=metadata.name%3D{name}", self.path);
        let has_room = registry.len() < MAX_NAMED_WATCHES || registry.contains_key(&by_name);
        let path = if has_room { by_name.clone() } else { format!("{}?labelSelector={KIND_LABEL}%3Dlock", self.path) };
        let watch = registry.entry(path.clone()).or_insert_with(|| {
            let task = WatchTask { api: Arc::clone(&self.api), registry: Arc::clone(&self.registry), path };
            let _task = AbortOnDropHandle::new(tokio::spawn(task.run(Request::get(by_name))));
            Watch { is_established: watch::Sender::new(false), leases: HashMap::new(), _task }
        });
        Subscription {
            is_established: watch.is_established.subscribe(),
            states: watch.leases.entry(name).or_default().subscribe(),
        }
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        self.close();
    }
}

/// How the response to a watch request has ended.
#[derive(PartialEq, Eq)]
enum StreamEnd {
    /// The server has ended it, or the connection may be dead.
    Resumable,
    Failed,
}

struct WatchTask {
    api: Arc<ApiClient>,
    registry: Arc<Registry>,
    path: String,
}

impl WatchTask {
    async fn run(self, listing: Request) {
        tokio::select! {
            () = self.follow(&listing) => {}
            () = self.wait_until_idle() => {}
        }
        // This ends the subscribers' streams.
        lock(&self.registry).remove(&self.path);
    }

    async fn wait_until_idle(&self) {
        loop {
            sleep(IDLE_CHECK).await;
            let mut registry = lock(&self.registry);
            let Some(watch) = registry.get_mut(&self.path) else { return };
            watch.leases.retain(|_, states| !states.is_closed());
            if watch.leases.is_empty() {
                return;
            }
        }
    }

    /// Starts at the version of `listing`, and resumes until that fails, as it does if the version has expired.
    async fn follow(&self, listing: &Request) {
        // A watch without a version would need no listing, but Kubernetes 1.34 refuses it on an older etcd.
        let Some(mut version) = self.current_version(listing).await else { return };
        while let Some(body) = self.establish(&version).await {
            let earliest_end = sleep(MIN_DURATION);
            let end = tokio::select! {
                end = self.read(body, &mut version) => end,
                () = self.api.reconnected.notified() => StreamEnd::Resumable,
            };
            earliest_end.await;
            if end == StreamEnd::Failed {
                return;
            }
        }
    }

    async fn current_version(&self, listing: &Request) -> Option<String> {
        let response = self.api.send(listing).await.ok()?;
        let list = response.into_object("LeaseList").ok()?;
        version_of(&list)
    }

    /// Requests the events after `version`, and notifies the subscribers once the server has accepted that.
    async fn establish(&self, version: &str) -> Option<StreamedBody> {
        let path = format!("{}&watch=true&allowWatchBookmarks=true&resourceVersion={version}", self.path);
        let response = self.api.open_stream(&Request::get(path)).await.ok()?;
        if !response.status().is_success() {
            return None;
        }
        lock(&self.registry).get(&self.path)?.is_established.send_replace(true);
        Some(response.into_body())
    }

    /// Dispatches one event per line, and sets `version` to that of the last one.
    async fn read(&self, mut body: StreamedBody, version: &mut String) -> StreamEnd {
        let mut line = Vec::new();
        while let Ok(Some(frame)) = timeout(MAX_SILENCE, body.frame()).await {
            let Ok(frame) = frame else { return StreamEnd::Failed };
            let Some(data) = frame.data_ref() else { return StreamEnd::Failed };
            for piece in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if piece.ends_with(b"\n") || line.len() > MAX_EVENT_BYTES {
                    let Some(event_version) = self.dispatch(&line) else { return StreamEnd::Failed };
                    *version = event_version;
                    line.clear();
                }
            }
        }
        StreamEnd::Resumable
    }

    /// Passes an event to its subscribers, and returns its version. An invalid event and an `ERROR` event have none.
    fn dispatch(&self, line: &[u8]) -> Option<String> {
        let mut event: Value = serde_json::from_slice(line).ok()?;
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
