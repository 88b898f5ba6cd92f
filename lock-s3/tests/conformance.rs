//! The backend passes the whole suite on MinIO.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod common;
#[expect(dead_code, reason = "only the key of a lock is needed")]
#[path = "../src/layout.rs"]
mod layout;

use std::process::ExitCode;
use std::time::SystemTime;

use lock_conformance::{Entry, Need, Service, Suite};
use lock_core::{Clock, LockName};
use lock_lab::{Data, Extra, ServerError, skip_heavy_cases};
use lock_matrix::{Deployment, Kind, Options, StoreSubject};
use lock_record::Record;
use lock_s3::BucketStore;
use object_store::ObjectStoreExt;
use object_store::aws::AmazonS3;
use object_store::path::Path;

use crate::common::{client_builder, config};

const SUBJECT: StoreSubject<BucketStore> = StoreSubject {
    kind: Kind::S3,
    open: |url| Ok(config(url).into()),
    lacks: &[Need::Fifo, Need::PushedLoss, Need::PushedWakeup],
};

/// Whether a suite runs the cases that restart the server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restarts {
    Skipped,
    Tested,
}

fn main() -> ExitCode {
    // One server has no skew, and the cases then wait less for each expiry.
    let mut suites = vec![suite("s3", "clock_skew=0", Restarts::Skipped)];
    if Extra::enabled() {
        // On a busy machine, a restart can take longer than the usual TTLs of the suite.
        suites.push(suite(&Extra::S3.tag("default settings"), "", Restarts::Tested).with_time_scale(2.0));
    } else {
        skip_heavy_cases();
    }
    Suite::run_together(suites)
}

fn suite(name: &str, options: &'static str, restarts: Restarts) -> Suite {
    SUBJECT.suite(name, move || start(options, restarts)).with_parallelism(if restarts == Restarts::Tested {
        16
    } else {
        8
    })
}

async fn start(options: &'static str, restarts: Restarts) -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::S3, Options::default()).await?;
    let address = deployment.addresses()[0];
    // A pooled connection would end with the runtime of the case that has opened it.
    let evicted = client_builder(address).with_config("pool_max_idle_per_host".parse().unwrap(), "0").build().unwrap();
    let observed = evicted.clone();
    let linked = deployment.clone();
    let service = SUBJECT
        .service(deployment.url().replace("@shop", "@missing"), move |route| linked.url_via(options, route))
        .with_evict(move |name| evict(evicted.clone(), name))
        .with_look(move |name| entries(observed.clone(), name));
    Ok(if restarts == Restarts::Tested {
        service.with_restart(move || deployment.restart(Data::Kept))
    } else {
        service
    })
}

fn path(name: &LockName) -> Path {
    layout::path(&"ci".into(), &lock_record::Kind::Lock.key(name))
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
    let deadlines = record.holders.iter().map(|entry| entry.deadline).chain(record.waiters().map(|(_, end)| end));
    let remaining = deadlines.filter_map(|deadline| SystemTime::from(deadline).duration_since(Clock::wall()).ok());
    remaining.map(|remaining| Entry::new().with_remaining(remaining)).collect()
}
