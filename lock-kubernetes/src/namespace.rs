//! The namespace of the Leases. A read in a missing namespace looks like a missing Lease, so it is checked separately.
use hyper::{Method, StatusCode};
use lock_core::Result;
use serde_json::json;
use tokio::sync::OnceCell;

use crate::api::{ApiClient, Request, Response};

pub(crate) struct Namespace {
    pub(crate) name: String,
    /// The path of its Leases.
    pub(crate) leases: String,
    checked: OnceCell<()>,
}

impl Namespace {
    pub(crate) fn new(name: &str) -> Self {
        let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{name}/leases");
        Self { name: name.to_owned(), leases, checked: OnceCell::new() }
    }

    /// Simulates the creation of a Lease. Unlike a read of the namespace, that needs no further permission.
    pub(crate) async fn try_creation(&self, api: &ApiClient) -> Result<Response> {
        let lease = json!({ "metadata": { "generateName": "fencelock.trial-" } });
        let request = Request::new(Method::POST, format!("{}?dryRun=All", self.leases), &lease);
        let response = api.send_authenticated(&request).await?;
        if response.status.is_success() {
            let _ = self.checked.set(());
        }
        Ok(response)
    }

    /// Fails if the namespace is missing. After one success, it sends no more requests.
    pub(crate) async fn check_exists(&self, api: &ApiClient) -> Result<()> {
        let check = async || {
            let mut response = self.try_creation(api).await?;
            if response.status == StatusCode::FORBIDDEN {
                // If this is forbidden too, the namespace is assumed to exist: the permission to read its Leases
                // usually comes from a RoleBinding in it.
                response = api.send_authenticated(&Request::get(format!("/api/v1/namespaces/{}", self.name))).await?;
            }
            let is_inconclusive = !response.status.is_success() && response.error().is_retryable();
            if response.lacks("namespaces") || is_inconclusive { Err(response.error()) } else { Ok(()) }
        };
        self.checked.get_or_try_init(check).await.copied()
    }
}
