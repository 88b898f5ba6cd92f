//! The backend passes the whole suite on MinIO.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod common;
#[expect(dead_code, reason = "only the key of a lock is needed")]
#[path = "../src/layout.rs"]
mod layout;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::SystemTime;

use lock_conformance::{Entry, Need, Service, Suite, cases};
use lock_core::{Clock, LockName};
use lock_lab::{Data, Extra, MINIO, Server, link, minio, minio_url, skip_heavy_cases};
use lock_record::{Kind, Record};
use object_store::ObjectStoreExt;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use tokio::runtime::Runtime;

use crate::common::{backend, client_builder};

fn main() -> ExitCode {
    // One server has no skew, and the cases then wait less for each expiry.
    let mut suites = vec![suite("s3", "&clock_skew=0", false)];
    if Extra::enabled() {
        // On a busy machine, a restart can take longer than the usual TTLs of the suite.
        suites.push(suite(&Extra::S3.tag("default settings"), "", true).with_time_scale(2.0));
    } else {
        skip_heavy_cases();
    }
    Suite::run_together(suites)
}

fn suite(name: &str, options: &'static str, restarts: bool) -> Suite {
    let is_missing = |need: &Need| matches!(need, Need::Fifo | Need::PushedLoss | Need::PushedWakeup);
    Suite::starting(name, move || MINIO.reason_to_skip().map_or_else(|| start(options, restarts), Err))
        .with_processes(backend)
        .with_expected_skips(cases().filter(|case| case.needs().iter().any(is_missing)).map(|case| case.name()))
        .with_parallelism(if restarts { 16 } else { 8 })
        .with_version(Suite::VERSION)
}

fn start(options: &'static str, restarts: bool) -> Result<Service, String> {
    let server = Arc::new(Runtime::new().unwrap().block_on(Server::start(minio)).map_err(|error| error.to_string())?);
    let address = server.address();
    let url = move |address: SocketAddr| minio_url(address, "ci") + options;
    // A pooled connection would end with the runtime of the case that has opened it.
    let evicted = client_builder(address).with_config("pool_max_idle_per_host".parse().unwrap(), "0").build().unwrap();
    let observed = evicted.clone();
    let running = Arc::clone(&server);
    let service = Service::new(move || backend(&url(running.address())))
        .with_address(url(address))
        .with_link(move || {
            let (address, set) = link(address);
            (backend(&url(address)), set)
        })
        .with_evict(move |name| evict(evicted.clone(), name))
        .with_look(move |name| entries(observed.clone(), name));
    let restart = move || {
        let server = Arc::clone(&server);
        async move { server.restart(Data::Kept).await.unwrap() }
    };
    Ok(if restarts { service.with_restart(restart) } else { service })
}

fn path(name: &LockName) -> Path {
    layout::path(&"ci".into(), &Kind::Lock.key(name))
}

async fn read(objects: &AmazonS3, name: &LockName) -> Record {
    match objects.get(&path(name)).await {
        Err(object_store::Error::NotFound { .. }) => Record::new(name.clone()),
        object => serde_json::from_slice(&object.unwrap().bytes().await.unwrap()).unwrap(),
    }
}

async fn evict(objects: AmazonS3, name: LockName) {
    let mut record = read(&objects, &name).await;
    record.holders.clear();
    objects.put(&path(&name), record.encode().into()).await.unwrap();
}

async fn entries(objects: AmazonS3, name: LockName) -> Vec<Entry> {
    let record = read(&objects, &name).await;
    let deadlines = record.holders.iter().map(|entry| entry.deadline).chain(record.waiter.map(|it| it.deadline));
    let remaining = deadlines.filter_map(|deadline| SystemTime::from(deadline).duration_since(Clock::wall()).ok());
    remaining.map(|remaining| Entry::new().with_remaining(remaining)).collect()
}
