use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{StreamExt, TryStreamExt, stream};
use lock_core::internal::{ListingLimits, SharedAttempt};
use lock_core::{Error, ErrorKind, Finding, ResolvedOptions, Result, Timeouts, async_trait};
use lock_net::http::Operation;
use lock_net::{ConnectionLog, SharedTimeouts};
use lock_record::{
    Key, Kind, MAX_RECORD_BYTES, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored,
};
use object_store::path::Path;

use crate::config::S3Config;
use crate::session::Session;
use crate::sessions::Sessions;
use crate::transport::Trace;
use crate::{layout, preflight};

const CONCURRENT_READS: usize = 16;

/// A lock backend that stores locks in an S3 bucket. `S3Backend::new` takes an [`S3Config`], and reads the AWS
/// environment variables. The backend reads `~/.aws` when it connects.
pub type S3Backend = RecordBackend<BucketStore>;

/// The objects under one prefix of a bucket, as the storage of an [`S3Backend`].
#[non_exhaustive]
pub struct BucketStore {
    config: S3Config,
    timeouts: SharedTimeouts,
    sessions: Arc<Sessions>,
    check: SharedAttempt<Arc<[Finding]>>,
    is_connected: AtomicBool,
    log: ConnectionLog,
}

impl From<S3Config> for BucketStore {
    fn from(config: S3Config) -> Self {
        let timeouts = SharedTimeouts::default();
        let sessions = Arc::new(Sessions::new(&config, &timeouts));
        Self {
            config,
            timeouts,
            sessions,
            check: Default::default(),
            is_connected: false.into(),
            log: Default::default(),
        }
    }
}

impl BucketStore {
    async fn call<T, F: Future<Output = Result<T>>>(
        &self,
        operation: Operation,
        request: impl Fn(Arc<Session>) -> F,
    ) -> Result<T> {
        let result = self.sessions.call(operation, request).await.inspect_err(|error| self.log.failed(error));
        let was_connected = self.is_connected.swap(result.is_ok(), Ordering::Relaxed);
        if !was_connected
            && result.is_ok()
            && let Some(session) = self.sessions.loaded()
        {
            self.log.connected(&session.pool.endpoint().address);
        }
        result
    }

    /// Runs the preflight check of the server, unless it has already reached a verdict.
    async fn check_once(&self) -> Result<Arc<[Finding]>> {
        let sessions = Arc::clone(&self.sessions);
        let config = self.config.clone();
        let check = |_| async move { preflight::check(&sessions, &config).await.map(Arc::from) };
        self.check.join_or_start(is_verdict, check).wait().await
    }

    fn is_checked(&self) -> bool {
        self.check.value().is_some()
    }

    async fn get(&self, kind: Kind, path: Path) -> Result<Snapshot<String>> {
        let trace = Trace::default();
        let object = self.call(Operation::Other, |session| session.get(&path, &trace)).await?;
        let decode = |content: &[u8]| layout::decode(&self.config.prefix, kind, &path, content);
        let stored = object.map(|object| Stored::new(object.e_tag, decode(&object.content)));
        Ok(Snapshot::new(trace.time()?, stored))
    }
}

/// Returns whether a check has reached a verdict on the server. An `Unsupported` error is a verdict, and the check is
/// not repeated after it: a server that has failed one race could pass the next by chance.
fn is_verdict(result: &Result<Arc<[Finding]>>) -> bool {
    result.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Unsupported)
}

#[async_trait]
impl Store for BucketStore {
    /// The ETag.
    type Version = String;

    fn properties(&self) -> Properties {
        let assumption = "all clients use one copy of the bucket, its conditional writes are atomic and durable, \
                          nothing else deletes or overwrites a lock's object, and the wall clocks of the servers agree \
                          within clock_skew and do not jump forward";
        // `can_delete` stays false, because deleting a record is unsafe on MinIO. MinIO ignores the condition on a
        // deletion, and also the condition on a write to a deleted object.
        let mut properties = Properties::new(assumption, preflight::CLOCK_STEP);
        properties.clock_skew = self.config.clock_skew;
        // An extension takes two round trips, often to another region, so many have to run concurrently.
        properties.holder_concurrency = 64;
        // Amazon S3 throttles a prefix above 3,500 writes per second. Within a region, this many calls come close.
        properties.other_concurrency = 64;
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<String>> {
        self.get(key.kind, layout::path(&self.config.prefix, key)).await
    }

    async fn write(&self, key: &Key, previous: Option<&String>, record: &Record) -> Result<Option<Stored<String>>> {
        if !self.is_checked() {
            self.check_once().await.map_err(Error::without_effect)?;
        }
        let path = layout::path(&self.config.prefix, key);
        let trace = Trace::default();
        let put = |session: Arc<Session>| session.put(&path, previous.cloned(), layout::encode(record), &trace);
        let Some(version) = self.call(Operation::WriteLock, put).await? else { return Ok(None) };
        let mut stored = Stored::new(version, Ok(record.clone()));
        if previous.is_none() {
            // The first grant counts from the time of this write, not from that of the preceding read. That read got a
            // 404, and on Amazon S3 the `Date` of a 404 is up to 2 s behind the `Date` of a success.
            stored = stored.with_time(trace.time()?);
        }
        Ok(Some(stored))
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<String>>)> {
        let root = &self.config.prefix;
        let prefix = layout::key_prefix(root, kind, prefix);
        let trace = Trace::default();
        let mut records = Vec::new();
        let mut limits = ListingLimits::default();
        let mut page_token = None;
        loop {
            let mut page =
                self.call(Operation::Other, |session| session.list(&prefix, page_token.clone(), &trace)).await?;
            page.result.objects.retain(|object| layout::needs_read(root, kind, object));
            for object in &page.result.objects {
                let is_read_whole = object.size <= MAX_RECORD_BYTES as u64;
                limits.count(if is_read_whole { object.size as usize } else { 0 })?;
            }
            let reads = stream::iter(page.result.objects).map(|object| self.get(kind, object.location));
            let snapshots: Vec<_> = reads.buffer_unordered(CONCURRENT_READS).try_collect().await?;
            records.extend(snapshots.into_iter().filter_map(|snapshot| snapshot.stored));
            page_token = page.page_token.filter(|token| !token.is_empty());
            match &page_token {
                Some(token) => limits.follow(token)?,
                None => return Ok((trace.time()?, records)),
            }
        }
    }

    async fn preflight(&self) -> Vec<Finding> {
        let checked = self.check_once().await;
        let mut findings = self.sessions.findings();
        match checked {
            Ok(checked) => findings.extend_from_slice(&checked),
            Err(error) => findings.push(Finding::refused("bucket", error, "")),
        }
        findings
    }

    async fn diagnose(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        // The preflight check skips the probe on Amazon S3, so run it here.
        if self.sessions.loaded().is_some_and(|session| session.is_amazon()) {
            let trace = Trace::default();
            let probe = |session| preflight::check_conditions(session, &self.config, &trace);
            match self.call(Operation::Other, probe).await {
                Ok(found) => findings = found,
                Err(error) => return vec![Finding::refused("bucket", error, "")],
            }
        }
        let result = self.call(Operation::Other, |session| preflight::race_creations(session, &self.config)).await;
        if let Err(error) = result {
            findings.push(Finding::refused("creations", error, ""));
        }
        findings
    }

    fn close(&self) {
        if let Some(session) = self.sessions.loaded() {
            session.pool.close_idle();
        }
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.timeouts.set(timeouts);
    }

    fn server_addresses(&self) -> Vec<String> {
        Vec::from_iter(self.sessions.loaded().map(|session| session.pool.endpoint().address.to_string()))
    }

    fn resolved_options(&self) -> ResolvedOptions {
        self.sessions.resolved_options()
    }

    fn needs_connection(&self) -> bool {
        !self.is_connected.load(Ordering::Relaxed) || !self.is_checked()
    }
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketStore").field("config", &self.config).finish_non_exhaustive()
    }
}
