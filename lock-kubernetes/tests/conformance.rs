//! The backend passes the whole suite on a real API server, with only the documented Role.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod common;
#[path = "../src/names.rs"]
mod names;

use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use lock_conformance::{Entry, Need, Service, Suite};
use lock_core::{Clock, LockName};
use lock_kubernetes::{KubernetesConfig, LeaseStore};
use lock_lab::{Data, Extra, ServerError, skip_heavy_cases};
use lock_matrix::{Deployment, Kind, Options, StoreSubject};
use serde_json::Value;

use crate::common::{documented_role, leases};

const SUBJECT: StoreSubject<LeaseStore> = StoreSubject {
    kind: Kind::Kubernetes,
    open: |url| KubernetesConfig::from_url(&url.parse()?).map(LeaseStore::from),
    lacks: &[Need::Fifo],
};

/// Whether a suite runs the cases that restart the server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restarts {
    Skipped,
    Tested,
}

fn main() -> ExitCode {
    // One server has no skew, and the cases then wait less for each expiry.
    let mut suites = vec![suite("kubernetes", "&clock_skew=0", Restarts::Skipped)];
    if Extra::enabled() {
        // A restart takes longer than the usual TTLs of the suite.
        suites.push(suite(&Extra::KUBERNETES.tag("default settings"), "", Restarts::Tested).with_time_scale(5.0));
    } else {
        skip_heavy_cases();
    }
    Suite::run_together(suites)
}

fn suite(name: &str, options: &'static str, restarts: Restarts) -> Suite {
    SUBJECT.suite(name, move || start(options, restarts)).with_parallelism(8)
}

async fn start(options: &'static str, restarts: Restarts) -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::Kubernetes, Options::default()).await?;
    deployment.kubernetes().create_namespace("shop", documented_role());
    let address = deployment.addresses()[0];
    let linked = deployment.clone();
    let evicted = deployment.clone();
    let observed = deployment.clone();
    // The Role does not cover this namespace.
    let rejected_url = deployment.kubernetes().url(address, "default", "shop");
    let service = SUBJECT
        .service(rejected_url, move |route| linked.kubernetes().url(route(address), "shop", "shop") + options)
        .with_evict(move |name| evict(evicted.clone(), name))
        .with_look(move |name| entries(observed.clone(), name));
    Ok(if restarts == Restarts::Tested {
        service.with_restart(move || deployment.restart(Data::Kept))
    } else {
        service
    })
}

fn path(name: &LockName) -> String {
    format!("{}/{}", leases("shop"), names::lease_name(&lock_record::Kind::Lock.key(name)))
}

async fn evict(deployment: Deployment, name: LockName) {
    let (status, _) = deployment.kubernetes().request("DELETE", &path(&name), "").await;
    assert_eq!(status, 200);
}

async fn entries(deployment: Deployment, name: LockName) -> Vec<Entry> {
    let (status, lease) = deployment.kubernetes().request("GET", &path(&name), "").await;
    if status == 404 {
        return Vec::new();
    }
    let lease: Value = lease.parse().unwrap();
    let record: Value = lease["metadata"]["annotations"]["fencelock/record"].as_str().unwrap().parse().unwrap();
    let queue = record["queue"]["waiters"].as_array().into_iter().flatten();
    let entries = record["holders"].as_array().unwrap().iter().chain([&record["waiter"]]).chain(queue);
    let deadlines = entries.filter_map(|entry| Some(UNIX_EPOCH + Duration::from_micros(entry["deadline"].as_u64()?)));
    let remaining = deadlines.filter_map(|deadline| deadline.duration_since(Clock::wall()).ok());
    remaining.map(|remaining| Entry::new().with_remaining(remaining)).collect()
}
