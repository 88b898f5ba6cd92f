//! Checks the server with temporary objects. The headers of its responses reveal the bucket's settings.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Finding, Result};
use lock_fence::Probe;
use lock_net::http::Overlap;
use lock_net::verification_warning;
use object_store::ObjectStoreExt;

use crate::config::S3Config;
use crate::error::{from_store, lacks_permission};
use crate::session::Session;
use crate::transport::{Exchange, Trace};

/// The resolution of the `Date` header.
pub(crate) const CLOCK_STEP: Duration = Duration::from_secs(1);

const RACE_BATCHES: usize = 16;
const CONCURRENT_RACES: usize = 4;

/// Checks what a client has to know before its first write. Amazon documents that its conditional writes are atomic, so
/// only other servers need the probe.
pub(crate) async fn check(session: Arc<Session>, config: &S3Config) -> Result<Vec<Finding>> {
    let mut findings = Vec::from_iter(verification_warning(Some(&config.tls)));
    let trace = Trace::default();
    // First, because some servers create a missing bucket for a write.
    match Arc::clone(&session).list(Probe::new(config.prefix.clone()).path.as_ref(), None, &trace).await {
        Err(error) if session.is_amazon() && lacks_permission(&error) => {
            let consequence = "a lock that was never used cannot be acquired";
            findings.push(Finding::warning("permissions", error.to_string(), consequence, "allow s3:ListBucket"));
        }
        listed => drop(listed?),
    }
    let found = format!("the bucket is {}{}", session.pool.endpoint(), session.pool.describe_route());
    findings.insert(0, Finding::good("connection", found));
    if !session.is_amazon() {
        findings.extend(check_conditions(&session, config, trace).await?);
    }
    Ok(findings)
}

/// Runs the probe, and reports what its responses reveal.
pub(crate) async fn check_conditions(session: &Arc<Session>, config: &S3Config, trace: Trace) -> Result<Vec<Finding>> {
    let deletion_error = match probe(session, config, 2, &trace).await {
        // That is also the result if a proxy has resent the one successful write. It is no risk to mutual exclusion.
        Err(error) if error.to_string().contains(Probe::REJECTS_ALL) => probe(session, config, 2, &trace).await?,
        result => result?,
    };
    let mut findings = vec![Finding::good("conditions", "the conditional writes of one probe object were atomic")];
    findings.extend(deletion_error.map(|error| {
        let found = format!("cannot delete the probe object: {error}");
        Finding::warning(
            "permissions",
            found,
            "each client leaves one",
            "allow s3:DeleteObject on PREFIX/.fence-probe-*",
        )
    }));
    let exchanges = lock(&trace.0);
    findings.extend(bucket_settings(&exchanges).chain(clocks(&exchanges, config.clock_skew)));
    Ok(findings)
}

/// MinIO with several pools accepts both of two creations, but only in some races.
pub(crate) async fn race_creations(session: Arc<Session>, config: &S3Config) -> Result<()> {
    let trace = Trace::default();
    for _ in 0..RACE_BATCHES {
        let results = join_all((0..CONCURRENT_RACES).map(|_| probe(&session, config, 1, &trace))).await;
        // It stops early if objects would be left behind.
        if Result::<Vec<_>>::from_iter(results)?.iter().any(Option::is_some) {
            break;
        }
    }
    Ok(())
}

/// Fails if the server does not pass. Otherwise returns why the object could not be deleted, if so.
async fn probe(session: &Arc<Session>, config: &S3Config, rounds: u8, trace: &Trace) -> Result<Option<Error>> {
    let mut probe = Probe::new(config.prefix.clone());
    probe.rounds = rounds;
    probe.overlap_bytes = 512;
    probe.overlap_extensions = trace.extensions();
    probe.overlap_extensions.insert(Overlap::default());
    let refuse = |fault| {
        Error::new(ErrorKind::Unsupported, format!("the object store {fault}, so it cannot provide mutual exclusion"))
    };
    let verdict = async {
        let written = probe.run(&session.client).await.map_err(from_store)?.map_err(refuse)?;
        let read = Arc::clone(session).get(&probe.path, trace).await?.map(|(tag, _)| tag);
        let is_same = written.zip(read).is_some_and(|(one, other)| one.trim_matches('"') == other.trim_matches('"'));
        if is_same { Ok(()) } else { Err(refuse("or a proxy does not return the ETag of the last write")) }
    };
    let verdict = verdict.await;
    let deleted = session.client.delete(&probe.path).await;
    verdict.map(|()| deleted.err().map(from_store))
}

fn bucket_settings(exchanges: &[Exchange]) -> impl Iterator<Item = Finding> {
    let versioning = Finding::note(
        "versioning",
        "the bucket is versioned",
        "each extension adds a version, so a lifecycle rule should expire noncurrent ones",
    );
    let lifecycle = Finding::warning(
        "lifecycle",
        "a lifecycle rule expires current objects under the prefix",
        "it can delete a held lock, or the record of a periodic job",
        "exclude the prefix from that rule",
    );
    let replication = Finding::warning(
        "replication",
        "objects under the prefix are replicated",
        "the clients of another copy can acquire the same lock",
        "exclude the prefix from replication",
    );
    let is_set =
        |name| exchanges.iter().any(|exchange| exchange.headers.get(name).is_some_and(|value| value != "null"));
    [("x-amz-version-id", versioning), ("x-amz-expiration", lifecycle), ("x-amz-replication-status", replication)]
        .into_iter()
        .filter_map(move |(header, finding)| is_set(header).then_some(finding))
}

/// Warns if the time between two successful responses cannot explain the difference between their `Date` headers. No
/// deadline depends on the `Date` of an error.
fn clocks(exchanges: &[Exchange], clock_skew: Duration) -> Option<Finding> {
    let lead = |one: &Exchange, other: &Exchange| {
        Some(one.time()?.since(other.time()? + CLOCK_STEP + one.received.duration_since(other.sent)))
    };
    let successes = || exchanges.iter().filter(|exchange| exchange.is_success);
    let skew = successes().flat_map(|one| successes().filter_map(move |other| lead(one, other))).max()?;
    let found = format!("the servers' clocks differ by at least {skew:.1?}");
    (skew > clock_skew)
        .then(|| Finding::warning("clocks", found, "a lock can expire early", "synchronize them, or raise clock_skew"))
}
