//! One API server for most tests, with a namespace for each.
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, Result};
use lock_kubernetes::KubernetesBackend;
use lock_lab::{Kubernetes, soon};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::common::{backend, documented_role, leases};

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

pub(crate) async fn until(mut condition: impl AsyncFnMut() -> bool) {
    soon(async {
        while !condition().await {
            sleep(SECOND / 10).await;
        }
    })
    .await;
}

#[track_caller]
pub(crate) fn assert_fails(result: Result<impl Debug>, kind: ErrorKind, text: &str) -> Error {
    let error = result.unwrap_err();
    assert!(error.kind() == kind && error.to_string().contains(text), "expected {kind} with {text:?}: {error:?}");
    error
}
