//! Shares watch requests among a client's subscribers.
//!
//! Each of the first few Leases gets its own watch request, which selects the Lease by name. Such a watch receives no
//! events of other locks. It also works for a Lease that another library has created, and with a Role that has
//! `resourceNames`. But each request needs a connection, so all further Leases share one request for the whole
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

/// How often a watch checks for subscribers, and ends if it has none. It does not end with its last subscriber, because
/// a waiter subscribes again after each hint.
const IDLE_CHECK: Duration = Duration::from_secs(10);

/// The minimum time between two requests of one watch, in case the server ends each response immediately.
const MIN_DURATION: Duration = Duration::from_secs(1);

/// After this long without data, a watch reconnects. The server sends a bookmark event about once a minute, so the
/// connection is probably dead by then.
const MAX_SILENCE: Duration = Duration::from_secs(150);

const MAX_EVENT_BYTES: usize = 4 << 20;

/// The running watches. The key is the path of the watch request, including its selector.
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

    /// Waits until the server has accepted the watch, and returns a stream of the Lease's states from then on.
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
        let gets_own_watch = registry.len() < MAX_NAMED_WATCHES || registry.contains_key(&by_name);
        let path =
            if gets_own_watch { by_name.clone() } else { format!("{}?labelSelector={KIND_LABEL}%3Dlock", self.path) };
        let watch = registry.entry(path.clone()).or_insert_with(|| {
            let task = WatchTask { api: Arc::clone(&self.api), registry: Arc::clone(&self.registry), path };
            let handle = AbortOnDropHandle::new(tokio::spawn(task.run(Request::get(by_name))));
            Watch { is_established: watch::Sender::new(false), leases: HashMap::new(), _task: handle }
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
    /// The server has ended the response, or the connection may be dead. The watch can resume at its last version.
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
        // Removing the watch drops its senders, which ends the subscribers' streams.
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

    /// Sends `listing` to get the current version, and watches from there. Whenever a response ends, resumes at the
    /// last version. Returns once the watch fails, for example because that version has expired.
    async fn follow(&self, listing: &Request) {
        // A watch without a version would need no listing. But Kubernetes 1.34 refuses such a watch if it runs on an
        // older etcd.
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

    /// Requests the events after `version`, and notifies the subscribers once the server has accepted the request.
    async fn establish(&self, version: &str) -> Option<StreamedBody> {
        let path = format!("{}&watch=true&allowWatchBookmarks=true&resourceVersion={version}", self.path);
        let response = self.api.open_stream(&Request::get(path)).await.ok()?;
        if !response.status().is_success() {
            return None;
        }
        lock(&self.registry).get(&self.path)?.is_established.send_replace(true);
        Some(response.into_body())
    }

    /// Dispatches the events in `body`, one per line, and sets `version` to the version of the last event.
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

    /// Passes an event to its subscribers, and returns its version. Returns `None` for an invalid event or an `ERROR`
    /// event.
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
