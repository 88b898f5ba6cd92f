//! The backend passes the whole suite on a real API server, with only the documented Role.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod common;
#[path = "../src/names.rs"]
mod names;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use lock_conformance::{Entry, Need, Service, Suite, cases};
use lock_core::{Clock, LockName};
use lock_lab::{Extra, KUBE_APISERVER, Kubernetes, link, skip_heavy_cases};
use lock_record::Kind;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::common::{backend, documented_role, leases};

fn main() -> ExitCode {
    // One server has no skew, and the cases then wait less for each expiry.
    let mut suites = vec![suite("kubernetes", "&clock_skew=0", false)];
    if Extra::enabled() {
        // A restart takes longer than the usual TTLs of the suite.
        suites.push(suite(&Extra::KUBERNETES.tag("default settings"), "", true).with_time_scale(5.0));
    } else {
        skip_heavy_cases();
    }
    Suite::run_together(suites)
}

fn suite(name: &str, options: &'static str, restarts: bool) -> Suite {
    Suite::starting(name, move || KUBE_APISERVER.reason_to_skip().map_or_else(|| start(options, restarts), Err))
        .with_processes(backend)
        .with_expected_skips(cases().filter(|case| case.needs().contains(&Need::Fifo)).map(|case| case.name()))
        .with_parallelism(8)
        .with_version(Suite::VERSION)
}

fn start(options: &'static str, restarts: bool) -> Result<Service, String> {
    let cluster = Arc::new(Runtime::new().unwrap().block_on(Kubernetes::start()).map_err(|error| error.to_string())?);
    cluster.create_namespace("shop", documented_role());
    let address = cluster.api_server.address();
    let url = cluster.url(address, "shop", "shop") + options;
    let [linked, evicted, observed] = [(); 3].map(|()| Arc::clone(&cluster));
    let direct = url.clone();
    let service = Service::new(move || backend(&direct))
        .with_address(url)
        .with_link(move || {
            let (address, set) = link(address);
            (backend(&(linked.url(address, "shop", "shop") + options)), set)
        })
        .with_evict(move |name| evict(Arc::clone(&evicted), name))
        .with_look(move |name| entries(Arc::clone(&observed), name));
    let restart = move || {
        let cluster = Arc::clone(&cluster);
        async move { cluster.restart().await.unwrap() }
    };
    Ok(if restarts { service.with_restart(restart) } else { service })
}

fn path(name: &LockName) -> String {
    format!("{}/{}", leases("shop"), names::lease_name(&Kind::Lock.key(name)))
}

async fn evict(cluster: Arc<Kubernetes>, name: LockName) {
    assert_eq!(cluster.request("DELETE", &path(&name), "").await.0, 200);
}

async fn entries(cluster: Arc<Kubernetes>, name: LockName) -> Vec<Entry> {
    let (status, lease) = cluster.request("GET", &path(&name), "").await;
    if status == 404 {
        return Vec::new();
    }
    let lease: Value = lease.parse().unwrap();
    let record: Value = lease["metadata"]["annotations"]["fencelock/record"].as_str().unwrap().parse().unwrap();
    let entries = record["holders"].as_array().unwrap().iter().chain([&record["waiter"]]);
    let deadlines = entries.filter_map(|entry| Some(UNIX_EPOCH + Duration::from_micros(entry["deadline"].as_u64()?)));
    let remaining = deadlines.filter_map(|deadline| deadline.duration_since(Clock::wall()).ok());
    remaining.map(|remaining| Entry::new().with_remaining(remaining)).collect()
}
