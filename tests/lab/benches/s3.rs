//! The S3 backend beside plain GET and conditional PUT requests, on one MinIO in one run:
//! `cargo bench -p lock-lab --bench s3`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "a hand-off takes the polling interval")]
mod cycles;
mod entry;

use std::time::Duration;

use lock_core::{Claim, LockClient, OwnerId};
use lock_lab::{MINIO_KEYS, Server, acquires, minio, minio_url};
use lock_net::http::Pool;
use lock_s3::{S3Backend, S3Config};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::cycles::{Contestant, compare};

const TURNS: (usize, Duration) = (9, Duration::from_secs(1));
const HOUR: Duration = Duration::from_secs(3600);

/// Requests are counted for this fraction of an hour.
const SAMPLES_PER_HOUR: u32 = 12;

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let only = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let runs = |part: &str| only.as_ref().is_none_or(|only| only == part);
    Runtime::new().unwrap().block_on(async {
        if runs("uncontended") {
            uncontended().await;
        }
        if runs("requests") {
            tokio::join!(requests("holder"), requests("waiter"));
        }
    });
}

fn open(server: &Server) -> S3Backend {
    S3Backend::new(S3Config::from_url(&minio_url(server.address(), "ci").parse().unwrap()).unwrap())
}

async fn replace(client: &AmazonS3, path: &Path, content: String) {
    let mode = match client.get(path).await {
        Err(object_store::Error::NotFound { .. }) => PutMode::Create,
        object => {
            let object = object.unwrap();
            let e_tag = object.meta.e_tag.clone();
            object.bytes().await.unwrap();
            PutMode::Update(UpdateVersion { e_tag, version: None })
        }
    };
    client.put_opts(path, content.into(), mode.into()).await.unwrap();
}

async fn uncontended() {
    let server = Server::start(minio).await.unwrap();
    let plain = AmazonS3Builder::new().with_endpoint(format!("http://{}", server.address())).with_allow_http(true);
    let plain = plain.with_access_key_id(MINIO_KEYS.0).with_secret_access_key(MINIO_KEYS.1);
    let plain = plain.with_bucket_name("shop").build().unwrap();
    let contestants = [
        Contestant::new("GET and PUT", move |name| {
            let plain = plain.clone();
            async move {
                let path = Path::from("ci/plain").join(&*name);
                replace(&plain, &path, OwnerId::random().to_string()).await;
                replace(&plain, &path, "free".into()).await;
            }
        }),
        Contestant::of_client("default client", LockClient::new(open(&server))),
    ];
    compare(&contestants, 0, TURNS).await;
}

/// Prints the requests that the server counts for one client with the default TTL.
async fn requests(role: &str) {
    let server = Server::start(|port| minio(port).with_env("MINIO_PROMETHEUS_AUTH_TYPE", "public")).await.unwrap();
    if role == "waiter" {
        acquires(&open(&server), &mut Claim::new("a".parse().unwrap(), HOUR)).await;
    }
    let _client = tokio::spawn(LockClient::new(open(&server)).lock("a").wait(HOUR).acquire());
    sleep(Duration::from_secs(15)).await;
    let before = request_counts(&server).await;
    sleep(HOUR / SAMPLES_PER_HOUR).await;
    let after = request_counts(&server).await;
    let [gets, puts] = [0, 1].map(|index| (after[index] - before[index]) * SAMPLES_PER_HOUR);
    println!("requests per hour of a {role}: {gets} GET, {puts} PUT");
}

async fn request_counts(server: &Server) -> [u32; 2] {
    let pool = Pool::new(format!("http://{}", server.address()).parse().unwrap(), None, Default::default());
    let request = hyper::Request::get("/minio/metrics/v3/api/requests").body(Default::default()).unwrap();
    let metrics = String::from_utf8(pool.send(&request).await.unwrap().into_body().into()).unwrap();
    ["GetObject", "PutObject"].map(|name| {
        let line = metrics.lines().find(|line| line.starts_with("minio_api_requests_total") && line.contains(name));
        line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    })
}
