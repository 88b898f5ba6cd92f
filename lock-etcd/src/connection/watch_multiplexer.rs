//! Multiplexes the watches of one connection over a gRPC stream, and replaces the stream if the server rejects a watch.
//!
//! The server checks each new watch against the auth token with which the stream was opened. So after a rejection, new
//! watches need a new stream. The old stream keeps delivering events, and closes when its last watch is dropped.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use etcd_client::{EventType, WatchClient, WatchFilterType, WatchOptions, WatchResponse};
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::error::message;

/// How many holders set up their watches concurrently. With a higher limit, these setups would delay extensions on a
/// busy cluster.
const CONCURRENT_SETUPS: usize = 16;

/// How many responses of a watch for [`Deletions`] may be unread. The next one ends the watch.
const MAX_UNREAD: usize = 64;

pub(crate) struct WatchMultiplexer {
    client: WatchClient,
    current: Mutex<Option<Stream>>,
    ended: CancellationToken,
    /// Limits the concurrent setups of watches. A lock's holder keeps a permit until its watch is set up.
    pub(crate) setups: Semaphore,
}

/// A handle of a stream, which closes when all handles are dropped.
#[derive(Clone)]
struct Stream {
    table: Arc<Mutex<Table>>,
    requests: mpsc::UnboundedSender<Request>,
}

/// The watches of one stream.
#[derive(Default)]
struct Table {
    by_id: BTreeMap<i64, Watcher>,
    /// The ID to request for the next watch.
    ///
    /// grpc-proxy ignores the requested ID, and numbers the accepted watches of a stream from 0. It also confirms them
    /// in arbitrary order, so the order does not identify them. This field therefore counts from 0 too, which gives the
    /// same IDs as the proxy's up to the first rejection.
    next_id: i64,
    /// Why the stream accepts no new watches.
    rejection: Option<String>,
}

struct Watcher {
    state: watch::Sender<State>,
    deletions: Option<mpsc::Sender<Vec<Deletion>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The server has not confirmed the watch.
    Requested,
    /// From now on, all changes of the key are reported.
    Armed,
    Occurred,
}

/// What a watch waits for.
pub(crate) enum Event {
    /// The deletion of this key.
    Deletion(String),
    /// A write to any key with this prefix.
    PutUnder(String),
    /// The deletion of any key with this prefix. Each one is also sent to the channel.
    DeletionUnder(String, mpsc::Sender<Vec<Deletion>>),
}

pub(crate) struct Deletion {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: i64,
}

/// A watch that reports each deletion under a prefix. Dropping this value cancels the watch.
pub(crate) struct Deletions {
    batches: mpsc::Receiver<Vec<Deletion>>,
    _watch: WatchedKey,
}

enum Request {
    Create(String, WatchOptions),
    Cancel(i64),
}

/// A watch on a key. Dropping this value cancels the watch.
pub(crate) struct WatchedKey {
    id: i64,
    state: watch::Receiver<State>,
    stream: Stream,
}

impl WatchMultiplexer {
    pub(crate) fn new(client: WatchClient) -> Self {
        Self {
            client,
            current: Mutex::new(None),
            ended: CancellationToken::new(),
            setups: Semaphore::new(CONCURRENT_SETUPS),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }

    /// Closes all streams, and wakes their watchers.
    pub(crate) fn end(&self) {
        self.ended.cancel();
    }

    /// Watches for the deletion of a key, from the moment when this returns. Fails if the watch cannot be created.
    pub(crate) async fn watch(&self, key: &str) -> Result<WatchedKey> {
        self.watch_for(Event::Deletion(key.to_owned())).await
    }

    /// Like [`watch`](Self::watch), for all keys with this prefix.
    pub(crate) async fn watch_deletions(&self, prefix: String) -> Result<Deletions> {
        let (sender, batches) = mpsc::channel(MAX_UNREAD);
        Ok(Deletions { batches, _watch: self.watch_for(Event::DeletionUnder(prefix, sender)).await? })
    }

    /// Like [`watch`](Self::watch), for any event.
    pub(crate) async fn watch_for(&self, event: Event) -> Result<WatchedKey> {
        let mut watched = self.request_watch(&event);
        let is_confirmed = watched.state.wait_for(|state| *state != State::Requested).await.is_ok();
        if is_confirmed {
            return Ok(watched);
        }
        let reason = lock(&watched.stream.table).rejection.clone().unwrap_or_default();
        Err(Error::new(ErrorKind::Unavailable, format!("cannot create a watch: {reason}")))
    }

    /// Requests a watch on the current stream, or on a new stream if the current one accepts no more watches.
    fn request_watch(&self, event: &Event) -> WatchedKey {
        let mut current = lock(&self.current);
        if let Some(stream) = current.as_ref()
            && let Some(watched) = stream.add(event)
        {
            return watched;
        }
        let watched = self.open_stream(event);
        *current = Some(watched.stream.clone());
        watched
    }

    /// Opens a stream, and returns its first watch.
    fn open_stream(&self, event: &Event) -> WatchedKey {
        let (requests, received) = mpsc::unbounded_channel();
        let table = Arc::default();
        let first = Stream { table: Arc::clone(&table), requests }.add(event).expect("a new stream accepts watches");
        let client = self.client.clone();
        let ended = self.ended.clone();
        tokio::spawn(async move {
            ended.run_until_cancelled(drive(client, received, &table, &ended)).await;
            let mut table = lock(&table);
            table.reject("the connection was closed");
            table.by_id.clear();
        });
        first
    }
}

impl Drop for WatchMultiplexer {
    fn drop(&mut self) {
        self.end();
    }
}

impl Stream {
    /// Requests a watch. Returns `None` if the server has already rejected a watch on this stream.
    fn add(&self, event: &Event) -> Option<WatchedKey> {
        let mut table = lock(&self.table);
        if table.rejection.is_some() {
            return None;
        }
        let id = table.next_id;
        table.next_id += 1;
        let (sender, state) = watch::channel(State::Requested);
        let deletions = if let Event::DeletionUnder(_, channel) = event { Some(channel.clone()) } else { None };
        table.by_id.insert(id, Watcher { state: sender, deletions });
        // Send while `table` is still locked, so that the requests are in the order of their IDs.
        let _ = self.requests.send(event.request(id));
        Some(WatchedKey { id, state, stream: self.clone() })
    }
}

impl WatchedKey {
    /// Waits for the event. Returns `true` once it has occurred, or `false` if the watch ends first.
    pub(crate) async fn has_occurred(&mut self) -> bool {
        self.state.wait_for(|state| *state == State::Occurred).await.is_ok()
    }
}

impl Deletions {
    /// Returns all deletions that have arrived, in order. A batch has only whole revisions. Returns `None` once the
    /// watch has ended.
    pub(crate) async fn next(&mut self) -> Option<Vec<Deletion>> {
        let mut batches = Vec::new();
        self.batches.recv_many(&mut batches, MAX_UNREAD).await;
        if self.batches.is_closed() { None } else { Some(batches.into_iter().flatten().collect()) }
    }
}

impl Drop for WatchedKey {
    fn drop(&mut self) {
        lock(&self.stream.table).by_id.remove(&self.id);
        let _ = self.stream.requests.send(Request::Cancel(self.id));
    }
}

impl Table {
    fn dispatch(&mut self, response: &WatchResponse) {
        let id = response.watch_id();
        if response.created() && response.canceled() {
            self.reject(response.cancel_reason());
        } else if response.created() {
            self.set_state(id, State::Armed);
        } else if response.canceled() {
            // The server has cancelled the watch, for example because the history was compacted. Removing the sender
            // wakes the watcher, which has to read the key again.
            self.by_id.remove(&id);
        } else if !response.events().is_empty() {
            // Any event is the awaited one, since the watch's filter makes the server omit the other type.
            self.set_state(id, State::Occurred);
            self.send_deletions(id, response);
        }
    }

    fn send_deletions(&mut self, id: i64, response: &WatchResponse) {
        let Some(Watcher { deletions: Some(channel), .. }) = self.by_id.get(&id) else { return };
        let deleted = response.events().iter().filter(|event| event.event_type() == EventType::Delete);
        let keys = deleted.filter_map(|event| event.kv());
        let batch = keys.map(|kv| Deletion { key: kv.key().to_vec(), revision: kv.mod_revision() }).collect();
        if channel.try_send(batch).is_err() {
            self.by_id.remove(&id);
        }
    }

    fn set_state(&self, id: i64, state: State) {
        if let Some(watcher) = self.by_id.get(&id) {
            watcher.state.send_replace(state);
        }
    }

    /// Marks the stream as accepting no new watches, and fails all unconfirmed ones. The server's rejection carries no
    /// ID, so it could refer to any of them.
    fn reject(&mut self, reason: &str) {
        self.rejection.get_or_insert_with(|| reason.to_owned());
        self.by_id.retain(|_, watcher| *watcher.state.borrow() != State::Requested);
    }
}

/// Sends a stream's requests and dispatches its responses. If an open stream breaks, this cancels `ended`.
async fn drive(
    mut client: WatchClient,
    mut requests: mpsc::UnboundedReceiver<Request>,
    table: &Mutex<Table>,
    ended: &CancellationToken,
) {
    let Some(Request::Create(key, options)) = requests.recv().await else { return };
    let (mut sender, mut responses) = match client.watch(key, Some(options)).await {
        Ok(stream) => stream.split(),
        Err(error) => {
            lock(table).reject(&message(&error));
            return;
        }
    };
    loop {
        tokio::select! {
            response = responses.message() => match response {
                Ok(Some(response)) => lock(table).dispatch(&response),
                _ => break,
            },
            request = requests.recv() => {
                let sent = match request {
                    Some(Request::Create(key, options)) => sender.watch(key, Some(options)).await,
                    Some(Request::Cancel(id)) => sender.cancel(id).await,
                    None => return,
                };
                if sent.is_err() {
                    break;
                }
            }
        }
    }
    ended.cancel();
}

impl Event {
    fn request(&self, id: i64) -> Request {
        let (key, options) = match self {
            Self::Deletion(key) => (key, WatchOptions::new().with_filters([WatchFilterType::NoPut])),
            Self::PutUnder(key) => (key, WatchOptions::new().with_prefix().with_filters([WatchFilterType::NoDelete])),
            Self::DeletionUnder(key, _) => {
                (key, WatchOptions::new().with_prefix().with_filters([WatchFilterType::NoPut]))
            }
        };
        Request::Create(key.clone(), options.with_watch_id(id))
    }
}
