//! Converts between a record and a Lease.
//!
//! The record is stored in an annotation. The Lease's `spec` summarizes the record for kubectl and client-go. When
//! client-go acquires the Lease, it changes the `spec` and leaves the annotation as it is. So a `holderIdentity` that
//! does not match the record names a foreign holder, which is a client of another library.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{About, Error, ErrorKind, Result};
use lock_record::{ForeignHolder, InvalidRecord, Key, Kind, Record, ServerTime, Stored};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::names::lease_name;

pub(crate) const KIND_LABEL: &str = "fencelock/kind";

/// Marks a Lease that fencelock has created. fencelock never deletes any other Lease.
const CREATED_LABEL: &str = "fencelock/created";
const RECORD_ANNOTATION: &str = "fencelock/record";

/// Stores the foreign holder's identity and `renewTime`, as they were when fencelock last wrote the Lease.
const OBSERVED_ANNOTATION: &str = "fencelock/observed";

/// An upper bound on the time that a write takes. The API server ends a write after at most 34 s, whatever its settings
/// are. The remaining time allows for the response to reach the client.
const MAX_WRITE_TIME: Duration = Duration::from_secs(60);

/// A `resourceVersion` of at least this value is treated as nanoseconds since the epoch, as on GKE. It is too large for
/// a fencing token, so it is converted to microseconds. If one write is based on another, their versions still differ
/// after that conversion.
const FIRST_TIMESTAMP: u64 = 1_600_000_000_000_000_000;

/// A Lease. Unknown fields survive an update.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Lease {
    metadata: Metadata,
    spec: Spec,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    /// Sent with each update. Without the `uid`, an update of a deleted Lease would create a new Lease.
    uid: String,
    resource_version: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    finalizers: Vec<String>,
    /// Never sent, since the server keeps the managed fields if an update omits them.
    #[serde(skip_serializing)]
    managed_fields: Vec<Value>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    holder_identity: String,
    lease_duration_seconds: Option<u64>,
    acquire_time: Option<String>,
    renew_time: Option<String>,
    lease_transitions: i32,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Lease {
    pub(crate) fn new(key: &Key) -> Self {
        let mut lease = Self::default();
        lease.metadata.name = lease_name(key);
        lease.metadata.labels.insert(CREATED_LABEL.to_owned(), "true".to_owned());
        lease
    }

    pub(crate) fn parse(object: Value) -> Result<Self> {
        let has_version = |lease: &Self| !lease.metadata.uid.is_empty() && !lease.metadata.resource_version.is_empty();
        let lease = Self::deserialize(object).ok().filter(has_version);
        lease.ok_or_else(|| Error::new(ErrorKind::Unavailable, "the API server sent an invalid Lease"))
    }

    pub(crate) fn name(&self) -> &str {
        &self.metadata.name
    }

    /// Returns the state that represents this Lease once it is deleted: no record and no holder.
    pub(crate) fn deleted(mut self) -> Self {
        self.metadata.annotations.clear();
        Self { spec: Spec::default(), ..self }
    }

    /// Returns the body of a conditional DELETE, or `None` if the Lease must not be deleted.
    ///
    /// A Lease is kept if fencelock has not created it, or if it has a finalizer. A finalizer would postpone the
    /// deletion, possibly until a client holds the Lease again.
    pub(crate) fn delete_options(&self) -> Option<Value> {
        let Metadata { uid, resource_version, labels, finalizers, .. } = &self.metadata;
        if !labels.contains_key(CREATED_LABEL) || !finalizers.is_empty() {
            return None;
        }
        Some(json!({ "preconditions": { "uid": uid, "resourceVersion": resource_version } }))
    }

    /// Stores the record in the Lease. If there is a foreign holder, the `spec` is left unchanged.
    pub(crate) fn with_record(mut self, kind: Kind, record: &Record) -> Self {
        self.metadata.labels.insert(KIND_LABEL.to_owned(), kind.as_str().to_owned());
        self.metadata.annotations.insert(RECORD_ANNOTATION.to_owned(), record.encode());
        if record.foreign.is_some() {
            self.metadata.annotations.insert(OBSERVED_ANNOTATION.to_owned(), self.spec.renewal());
        } else {
            self.metadata.annotations.remove(OBSERVED_ANNOTATION);
            self.spec.summarize(record);
        }
        self
    }

    /// Extracts the record and the revision from the Lease. `key` is `None` if the Lease comes from a listing. `margin`
    /// is added to the deadline of a foreign holder.
    pub(crate) fn into_stored(mut self, key: Option<&Key>, margin: Duration) -> Stored<Arc<Self>> {
        let mut record = self.record(key);
        if let Ok(record) = &mut record
            && self.spec.holder_identity != identity(record)
        {
            // Another library has changed `holderIdentity`. The record's holders are kept even so: a former client-go
            // leader can clear the identity of its successor, which still holds the lock.
            record.is_overwritten = true;
            record.foreign = self.foreign_holder(record.written, margin);
        }

        self.metadata.managed_fields.clear();
        let version = self.metadata.resource_version.parse::<u64>().ok();
        let revision = version.map(|version| if version >= FIRST_TIMESTAMP { version / 1000 } else { version });
        Stored::new(Arc::new(self), record).with_revision(revision)
    }

    fn record(&self, key: Option<&Key>) -> Result<Record, InvalidRecord> {
        let Some(text) = self.metadata.annotations.get(RECORD_ANNOTATION) else {
            // A lock's Lease without the annotation has an empty record. A watermark's Lease without it is damaged,
            // since an empty record would reset the watermark to 0.
            let was_watermark = self.metadata.labels.get(KIND_LABEL).is_some_and(|kind| kind != Kind::Lock.as_str());
            return match key {
                Some(key) if !was_watermark => Ok(Record::new(key.name.clone())),
                _ => Err(InvalidRecord::Damaged),
            };
        };
        let record = Record::decode(text)?;
        let matches_name =
            [Kind::Lock, Kind::Watermark].iter().any(|kind| lease_name(&kind.key(&record.name)) == self.name());
        if matches_name { Ok(record) } else { Err(InvalidRecord::Damaged) }
    }

    /// Returns the foreign holder that the `spec` names, with the latest time until which it may act as the leader.
    /// `record_written` is the time at which fencelock last wrote the record.
    ///
    /// A client-go leader leads for up to `leaseDurationSeconds`, counted from the response to its last write. The
    /// server stamps a write when it arrives, and the response can come later than that stamp for two reasons.
    ///
    /// First, the write can take as long as the leader's own timeout, which is shorter than the lease duration. Second,
    /// some writes have no such timeout, such as the leader's first. One of those can stay in the server's admission
    /// phase until just before fencelock observes it.
    fn foreign_holder(&self, record_written: ServerTime, margin: Duration) -> Option<ForeignHolder> {
        let identity = self.spec.holder_identity.clone();
        if identity.is_empty() {
            return None;
        }
        let duration = Duration::from_secs(self.spec.lease_duration_seconds.unwrap_or(0));
        let was_observed = self.metadata.annotations.get(OBSERVED_ANNOTATION) == Some(&self.spec.renewal());
        let stamp = self.renewal_stamp(margin);
        let longest_write = duration.max(MAX_WRITE_TIME);
        let deadline_after = |responded_by: ServerTime| responded_by + duration + margin;

        if was_observed {
            // The write of the record has observed this renewal, so the renewal was stored before `record_written`.
            let responded_by = match stamp {
                Some(stamp) => record_written.clamp(stamp + duration, stamp + longest_write),
                None => record_written + duration,
            };
            return Some(ForeignHolder { identity, deadline: Some(deadline_after(responded_by)), observe_at: None });
        }
        let Some(stamp) = stamp else {
            // Without a stamp, there is no deadline until a write has observed the renewal. So `observe_at` is the
            // earliest possible time, which makes that write due immediately.
            return Some(ForeignHolder { identity, deadline: None, observe_at: Some(ServerTime::default()) });
        };
        Some(ForeignHolder {
            identity,
            deadline: Some(deadline_after(stamp + longest_write)),
            // A write before this time would conflict with the renewals of a healthy leader.
            observe_at: Some(stamp + duration + margin),
        })
    }

    /// Returns the time at which the server received the last renewal, according to `managedFields`. `renewTime` is no
    /// substitute, because it comes from the holder's clock.
    fn renewal_stamp(&self, margin: Duration) -> Option<ServerTime> {
        let renewals = self.metadata.managed_fields.iter().filter(|entry| {
            let fields = &entry["fieldsV1"]["f:spec"];
            fields["f:renewTime"].is_object() || fields["f:holderIdentity"].is_object()
        });
        let stamp = renewals.filter_map(|entry| humantime::parse_rfc3339(entry["time"].as_str()?).ok()).max()?;
        // Before Kubernetes 1.25, a renewal does not update the stamp. So ignore a stamp that is more than `margin`
        // older than `renewTime`.
        let claimed = self.spec.renew_time.as_deref().and_then(|time| humantime::parse_rfc3339(time).ok());
        let is_outdated = claimed.is_some_and(|claimed| claimed > stamp + margin);
        if is_outdated { None } else { Some(stamp.into()) }
    }
}

impl Spec {
    /// Describes the record's holders for kubectl and client-go.
    fn summarize(&mut self, record: &Record) {
        let now = humantime::format_rfc3339_micros(record.written.into()).to_string();
        let holder_identity = identity(record);
        let has_new_holder = !record.holders.is_empty() && holder_identity != self.holder_identity;
        if has_new_holder {
            if self.acquire_time.is_some() {
                self.lease_transitions = self.lease_transitions.saturating_add(1);
            }
            self.acquire_time = Some(now.clone());
        }
        self.holder_identity = holder_identity;

        // client-go counts the duration from the moment at which it first sees this `renewTime`. That moment cannot be
        // before `record.written`, so client-go waits at least until the last holder's deadline.
        let remaining = record.holders.iter().map(|entry| entry.deadline.since(record.written)).max();
        self.lease_duration_seconds = Some(remaining.map_or(1, |remaining| remaining.as_secs_f64().ceil() as u64));
        self.renew_time = Some(now);
    }

    /// Returns a value that changes with each renewal.
    fn renewal(&self) -> String {
        format!("{} {}", self.holder_identity, self.renew_time.as_deref().unwrap_or_default())
    }
}

/// Returns the `holderIdentity` for a record. For an exclusive holder it starts with the host name, which in a pod is
/// the pod's name.
fn identity(record: &Record) -> String {
    match record.holders.first() {
        None => String::new(),
        Some(entry) if entry.shared => "fencelock:shared".to_owned(),
        Some(entry) => {
            let host = entry.about.parse::<About>().map(|about| about.host).unwrap_or_default();
            format!("{host}_{}", entry.owner)
        }
    }
}
