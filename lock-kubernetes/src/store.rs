use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use hyper::Method;
use lock_core::internal::ListingLimits;
use lock_core::{
    Error, ErrorKind, Finding, Notice, ResolvedOptions, Result, Timeouts, Watching, async_trait, report_progress,
};
use lock_net::TooLarge;
use lock_record::{
    Durability, Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored, TokenSource,
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::api::{ApiClient, Request, Response};
use crate::config::KubernetesConfig;
use crate::lease::{KIND_LABEL, Lease};
use crate::names::lease_name;
use crate::namespace::Namespace;
use crate::preflight;
use crate::watch::Watches;

/// The same as in kubectl.
const PAGE_SIZE: usize = 500;

/// A lock backend that stores locks in Kubernetes Leases. `KubernetesBackend::new` takes a [`KubernetesConfig`].
pub type KubernetesBackend = RecordBackend<LeaseStore>;

/// The Leases of one namespace, as the storage of a [`KubernetesBackend`].
#[non_exhaustive]
pub struct LeaseStore {
    config: KubernetesConfig,
    api: Arc<ApiClient>,
    namespace: Namespace,
    watches: Watches,
}

impl From<KubernetesConfig> for LeaseStore {
    fn from(config: KubernetesConfig) -> Self {
        let api = Arc::new(ApiClient::new(config.transport.clone()));
        let namespace = Namespace::new(&config.namespace);
        Self { watches: Watches::new(Arc::clone(&api), namespace.leases.clone()), config, api, namespace }
    }
}

impl LeaseStore {
    fn path(&self, key: &Key) -> String {
        format!("{}/{}", self.namespace.leases, lease_name(key))
    }

    /// Sends a request for the Lease of `key`. If RBAC denies the request, the error names the Lease to add to the
    /// Role, since a user cannot guess a derived name.
    async fn send_for(&self, key: &Key, request: &Request) -> Result<Response> {
        let response = self.api.send(request).await?;
        if response.lacks_permission() {
            let hint = format!("if the Role has resourceNames, add \"{}\"", lease_name(key));
            return Err(response.error().with_rejection_hint(Some(&hint)));
        }
        Ok(response)
    }

    /// Requests one page of a listing. `token` is empty for the first page. Lowers `page_size` if that many Leases do
    /// not fit in a response.
    async fn read_page(&self, kind: Kind, token: &str, page_size: &mut usize) -> Result<Response> {
        let mut path = format!("{}?labelSelector={KIND_LABEL}%3D{}", self.namespace.leases, kind.as_str());
        if !token.is_empty() {
            path += &format!("&continue={}", utf8_percent_encode(token, NON_ALPHANUMERIC));
        }
        loop {
            match self.api.send(&Request::get(format!("{path}&limit={page_size}"))).await {
                Err(error) if error.has_marker::<TooLarge>() && *page_size > 1 => *page_size = page_size.div_ceil(4),
                response => return response,
            }
            report_progress();
        }
    }

    fn parse(&self, key: Option<&Key>, object: serde_json::Value) -> Result<Stored<Arc<Lease>>> {
        Ok(Lease::parse(object)?.into_stored(key, self.properties().margin()))
    }
}

#[async_trait]
impl Store for LeaseStore {
    type Version = Arc<Lease>;

    fn properties(&self) -> Properties {
        let assumption = "no restore or other program deletes or overwrites a held Lease, and the wall clocks of the \
                          API servers agree within clock_skew and do not jump forward";
        // `Properties::new` sets a default limit on the number of holders. A record with that many fits in the 256 KiB
        // that Kubernetes allows for an object's annotations, so the limit is left unchanged.
        let mut properties = Properties::new(assumption, Duration::from_secs(1));
        properties.clock_skew = self.config.clock_skew;
        properties.tokens = TokenSource::Revision;
        properties.durability = Some(Durability::Consensus);
        properties.notice = Notice::Push;
        properties.can_delete = true;
        properties.has_cheap_writes = true;
        // The API server's default priority levels queue at least 200 requests of one service account before they
        // reject any. With its deletions and watches, a client has at most half of that in flight.
        properties.other_concurrency = 48;
        properties.holder_concurrency = 32;
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<Arc<Lease>>> {
        let response = self.send_for(key, &Request::get(self.path(key))).await?;
        let now = response.time();
        let stored = if response.lacks("leases") {
            self.namespace.check_exists(&self.api).await?;
            None
        } else {
            Some(self.parse(Some(key), response.into_object("Lease")?)?)
        };
        Ok(Snapshot::new(now?, stored))
    }

    async fn write(
        &self,
        key: &Key,
        previous: Option<&Arc<Lease>>,
        record: &Record,
    ) -> Result<Option<Stored<Arc<Lease>>>> {
        let request = match previous {
            Some(previous) => {
                let lease = Lease::clone(previous).with_record(key.kind, record);
                Request::new(Method::PUT, self.path(key), &lease)
            }
            None => {
                let lease = Lease::new(key).with_record(key.kind, record);
                Request::new(Method::POST, &self.namespace.leases, &lease)
            }
        };
        let response = self.api.send(&request).await?;
        if response.is_conflict() {
            return Ok(None);
        }

        let time = response.time();
        let mut stored = self.parse(Some(key), response.into_object("Lease")?)?;
        let is_stored_as_sent = stored.record.as_ref().is_ok_and(|returned| is_intact(record, returned));
        if !is_stored_as_sent {
            let message = "the API server has changed the Lease; exempt it from mutating admission webhooks";
            return Err(Error::new(ErrorKind::Denied, message).with_possible_effect());
        }
        if previous.is_none() {
            stored = stored.with_time(time?);
        }
        Ok(Some(stored))
    }

    async fn list(&self, kind: Kind, _: &str) -> Result<(ServerTime, Vec<Stored<Arc<Lease>>>)> {
        let mut page_size = PAGE_SIZE;
        let mut response = self.read_page(kind, "", &mut page_size).await?;
        // All pages show the state at the time of the first page.
        let now = response.time();
        let mut limits = ListingLimits::default();
        let mut records = Vec::new();
        loop {
            limits.count(response.size)?;
            let mut page = response.into_object("LeaseList")?;
            for item in page["items"].as_array_mut().into_iter().flatten() {
                records.push(self.parse(None, item.take())?);
            }
            let Some(next) = page["metadata"]["continue"].as_str().filter(|next| !next.is_empty()) else {
                self.namespace.check_exists(&self.api).await?;
                return Ok((now?, records));
            };
            limits.follow(next)?;
            response = self.read_page(kind, next, &mut page_size).await?;
        }
    }

    async fn delete(&self, key: &Key, lease: &Arc<Lease>) -> Result<()> {
        let Some(options) = lease.delete_options() else { return Ok(()) };
        let response = self.api.send(&Request::new(Method::DELETE, self.path(key), &options)).await?;
        if response.status.is_success() || response.is_conflict() { Ok(()) } else { Err(response.error()) }
    }

    async fn watch(&self, key: &Key, _: Watching) -> Option<BoxStream<'static, Stored<Arc<Lease>>>> {
        let leases = self.watches.subscribe(lease_name(key)).await?;
        let key = key.clone();
        let margin = self.properties().margin();
        Some(leases.map(move |lease| lease.into_stored(Some(&key), margin)).boxed())
    }

    fn can_skip_read(&self) -> bool {
        true
    }

    fn reuses_test_lock(&self) -> bool {
        true
    }

    async fn preflight(&self) -> Vec<Finding> {
        let findings = preflight::check(&self.api, &self.namespace).await;
        findings.unwrap_or_else(|error| vec![Finding::refused("connection", error, "")])
    }

    async fn diagnose(&self) -> Vec<Finding> {
        let findings = preflight::permissions(&self.api, &self.namespace.name).await;
        findings.unwrap_or_else(|error| vec![Finding::note("rights", format!("not checked: {error}"), "")])
    }

    fn close(&self) {
        self.watches.close();
        self.api.close();
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.api.timeouts.set(timeouts);
    }

    fn server_addresses(&self) -> Vec<String> {
        Vec::from_iter(self.api.server_address())
    }

    fn resolved_options(&self) -> ResolvedOptions {
        self.api.resolved_options()
    }

    fn needs_connection(&self) -> bool {
        !self.api.is_connected()
    }
}

/// Returns whether the server has stored a record as it was sent.
///
/// `is_overwritten` means that the `spec` names a different holder than the record does. That is expected if, and only
/// if, the write has left a foreign holder in the `spec`.
fn is_intact(sent: &Record, returned: &Record) -> bool {
    let has_foreign_holder = sent.foreign.is_some();
    returned.nonce == sent.nonce && returned.is_overwritten == has_foreign_holder
}

impl fmt::Debug for LeaseStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseStore").field("config", &self.config).finish_non_exhaustive()
    }
}
