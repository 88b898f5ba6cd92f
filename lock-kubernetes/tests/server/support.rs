//! One API server for most tests, with a namespace for each.
use std::sync::Arc;
use std::time::Duration;

use lock_core::Claim;
use lock_kubernetes::KubernetesBackend;
use lock_lab::Kubernetes;
use lock_matrix::interceptor::{self, Log, Request};
pub(crate) use lock_matrix::{assert_fails, until};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::common::{backend, documented_role, leases};

pub(crate) const DATE: &str = "Date: Thu, 01 Jan 2026 00:00:00 GMT";
pub(crate) const SECOND: Duration = Duration::from_secs(1);

static CLUSTER: Mutex<Option<Arc<Kubernetes>>> = Mutex::const_new(None);

pub(crate) fn stop_cluster() {
    CLUSTER.blocking_lock().take();
}

pub(crate) struct Namespace {
    pub(crate) cluster: Arc<Kubernetes>,
    pub(crate) name: String,
}

impl Namespace {
    pub(crate) async fn new(name: &str) -> Self {
        Self::with_role(name, documented_role()).await
    }

    pub(crate) async fn with_role(name: &str, manifest: &str) -> Self {
        let mut shared = CLUSTER.lock().await;
        if shared.is_none() {
            *shared = Some(Arc::new(Kubernetes::start().await.unwrap()));
        }
        Self::on(shared.clone().unwrap(), name, manifest)
    }

    pub(crate) fn on(cluster: Arc<Kubernetes>, name: &str, manifest: &str) -> Self {
        cluster.create_namespace(name, manifest);
        Self { cluster, name: name.to_owned() }
    }

    pub(crate) fn backend(&self) -> KubernetesBackend {
        backend(&self.cluster.url(self.cluster.api_server.address(), &self.name, &self.name))
    }

    /// Sends a request for a Lease as the administrator.
    pub(crate) async fn send(&self, method: &str, lease: &str, body: Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, body) = self.cluster.request(method, &format!("{}/{lease}", leases(&self.name)), &body).await;
        assert!(status < 300, "{body}");
        body.parse().unwrap()
    }

    pub(crate) async fn get(&self, lease: &str) -> Value {
        self.send("GET", lease, Value::Null).await
    }
}

pub(crate) fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), SECOND * 300)
}

/// Returns a backend whose requests are forwarded unless `rule` returns a response. Its server has a path.
pub(crate) async fn intercept(
    namespace: &Namespace,
    rule: impl Fn(&mut Request) -> Option<String> + Send + 'static,
) -> (KubernetesBackend, Log) {
    let without_prefix = move |request: &mut Request| {
        // A request without the prefix is from the client of a finished test, whose server had the same port.
        let Some((method, rest)) = request.head.split_once("/prefix") else { return Some(String::new()) };
        request.head = format!("{method}{rest}");
        rule(request)
    };
    let (address, log) = interceptor::start(namespace.cluster.proxy.address(), without_prefix).await;
    (backend(&format!("kubernetes://{}?server=http://{address}/prefix/", namespace.name)), log)
}
