//! The Kubernetes backend beside plain GET and PUT requests, on one API server in one run:
//! `cargo bench -p lock-lab --bench kubernetes`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod cycles;
mod entry;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use lock_core::{Backend, Claim, LockClient, LockGuard, OwnerId, Tls};
use lock_kubernetes::{KubernetesBackend, KubernetesConfig};
use lock_lab::{Kubernetes, acquires};
use lock_net::{Stream, TlsClient, TlsLoader};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::cycles::{Contestant, Sides, compare, hand_over};

const TURNS: (usize, Duration) = (9, Duration::from_secs(1));
const HOLDS: [(Duration, usize); 1] = [(Duration::from_millis(77), 100)];
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let only = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let runs = |part: &str| only.as_ref().is_none_or(|only| only == part);
    Runtime::new().unwrap().block_on(async {
        if runs("uncontended") {
            uncontended(&Kubernetes::start().await.unwrap()).await;
        }
        if runs("hand-off") {
            hand_off(&Kubernetes::start().await.unwrap()).await;
        }
        if runs("requests") {
            requests(&Kubernetes::start().await.unwrap()).await;
        }
    });
}

fn open(cluster: &Kubernetes) -> KubernetesBackend {
    let url = cluster.url(cluster.api_server.address(), "default", "admin");
    KubernetesBackend::new(KubernetesConfig::from_url(&url.parse().unwrap()).unwrap())
}

/// Sets and clears the holder of a Lease, over as many connections as it has concurrent requests.
struct PlainClient {
    address: SocketAddr,
    tls: Option<TlsClient>,
    authorization: String,
    idle: Mutex<Vec<SendRequest<String>>>,
}

impl PlainClient {
    async fn new(cluster: &Kubernetes) -> Self {
        Self {
            address: cluster.api_server.address(),
            tls: TlsLoader::default()
                .load(Some(&Tls::new().with_ca(cluster.file("ca.pem"))), "127.0.0.1")
                .await
                .unwrap(),
            authorization: format!("Bearer {}", std::fs::read_to_string(cluster.file("admin.token")).unwrap()),
            idle: Mutex::default(),
        }
    }

    async fn start(&self, method: &str, path: &str, body: String) -> (SendRequest<String>, Incoming) {
        let idle = self.idle.lock().unwrap().pop();
        let mut sender = match idle {
            Some(sender) => sender,
            None => {
                let stream = Stream::connect(self.address, self.tls.as_ref()).await.unwrap();
                let (sender, connection) = handshake(TokioIo::new(stream)).await.unwrap();
                tokio::spawn(connection);
                sender
            }
        };
        let request = hyper::Request::builder().method(method).uri(format!("{LEASES}{path}")).header("host", "lab");
        let request = request.header("authorization", &self.authorization).header("content-type", "application/json");
        sender.ready().await.unwrap();
        let response = sender.send_request(request.body(body).unwrap()).await.unwrap();
        (sender, response.into_body())
    }

    async fn request(&self, method: &str, name: &str, body: String) -> Value {
        let (sender, body) = self.start(method, &format!("/{name}"), body).await;
        let object = serde_json::from_slice(&body.collect().await.unwrap().to_bytes()).unwrap();
        self.idle.lock().unwrap().push(sender);
        object
    }

    /// Returns the open watch if it had to wait, so that closing it is not measured.
    async fn acquire(&self, name: &str) -> Option<Incoming> {
        let mut lease = self.request("GET", name, String::new()).await;
        let mut watch = None;
        if lease["kind"] != "Lease" {
            lease = json!({ "metadata": { "name": name } });
        } else if lease["spec"]["holderIdentity"] != "" {
            let version = lease["metadata"]["resourceVersion"].as_str().unwrap();
            let query = format!("?watch=true&fieldSelector=metadata.name%3D{name}&resourceVersion={version}");
            watch.insert(self.start("GET", &query, String::new()).await.1).frame().await;
            lease = self.request("GET", name, String::new()).await;
        }
        self.put(name, lease, &OwnerId::random().to_string()).await;
        watch
    }

    async fn release(&self, name: &str) {
        self.put(name, self.request("GET", name, String::new()).await, "").await;
    }

    /// Writes the fields that client-go writes.
    async fn put(&self, name: &str, mut lease: Value, holder: &str) {
        let time = format!("2026-01-01T00:00:00.{:06}Z", fastrand::u32(..1_000_000));
        lease["spec"] = json!({
            "holderIdentity": holder, "leaseDurationSeconds": 20, "acquireTime": time, "renewTime": time,
            "leaseTransitions": 0,
        });
        assert_eq!(self.request("PUT", name, lease.to_string()).await["kind"], "Lease");
    }
}

async fn uncontended(cluster: &Kubernetes) {
    let plain = Arc::new(PlainClient::new(cluster).await);
    let contestants = [
        Contestant::new("GET and PUT", move |name| {
            let plain = Arc::clone(&plain);
            async move {
                let name = name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "x");
                plain.acquire(&name).await;
                plain.release(&name).await;
            }
        }),
        Contestant::of_client("default client", LockClient::new(open(cluster))),
    ];
    compare(&contestants, 0, TURNS).await;
}

async fn hand_off(cluster: &Kubernetes) {
    let client = PlainClient::new(cluster).await;
    let plain = Sides {
        name: "GET and PUT, with a watch",
        take: async |_: usize| client.acquire("plain").await,
        give: async |_: Option<Incoming>| client.release("plain").await,
    };
    let clients = [0, 1].map(|_| LockClient::new(open(cluster)));
    let ours = Sides {
        name: "default client",
        take: async |side: usize| clients[side].lock("a").acquire().await.unwrap(),
        give: async |guard: LockGuard| _ = guard.release().await.unwrap(),
    };
    hand_over(&[&plain, &ours], HOLDS).await;
}

/// Prints the requests for Leases that the server counts, with the default TTL. The server renews a Lease of its own.
async fn requests(cluster: &Kubernetes) {
    let measure = async |what: &str| {
        sleep(Duration::from_secs(12)).await;
        let before = request_counts(cluster).await;
        sleep(Duration::from_secs(120)).await;
        let rates = request_counts(cluster)
            .await
            .into_iter()
            .map(|(verb, count)| format!("{} {verb}", (count - before.get(&verb).unwrap_or(&0.0)) / 2.0));
        println!("requests per minute with {what}: {}", Vec::from_iter(rates).join(", "));
    };
    measure("no client").await;
    let lock = LockClient::new(open(cluster)).lock("a");
    let guard = lock.acquire().await.unwrap();
    measure("a holder").await;
    guard.release().await.unwrap();
    let silent_holder = open(cluster);
    acquires(&silent_holder, &mut Claim::new("a".parse().unwrap(), Duration::from_secs(600))).await;
    silent_holder.close().await;
    let _waiter = tokio::spawn(lock.wait(Duration::from_secs(600)).acquire());
    measure("a waiter").await;
}

async fn request_counts(cluster: &Kubernetes) -> BTreeMap<String, f64> {
    let (_, metrics) = cluster.request("GET", "/metrics", "").await;
    let mut counts = BTreeMap::new();
    for line in metrics.lines().filter(|line| line.starts_with("apiserver_request_total") && line.contains("leases")) {
        let verb = line.split("verb=\"").nth(1).unwrap().split('"').next().unwrap();
        *counts.entry(verb.to_owned()).or_default() += line.rsplit(' ').next().unwrap().parse::<f64>().unwrap();
    }
    counts
}
