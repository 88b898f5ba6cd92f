//! The namespace of the Leases. A read gets the same response for a missing namespace as for a missing Lease, so the
//! namespace needs a separate check.
use hyper::{Method, StatusCode};
use lock_core::Result;
use serde_json::json;
use tokio::sync::OnceCell;

use crate::api::{ApiClient, Request, Response};

pub(crate) struct Namespace {
    pub(crate) name: String,
    /// The API path of the namespace's Leases.
    pub(crate) leases: String,
    /// Set once the namespace is known or assumed to exist.
    checked: OnceCell<()>,
}

impl Namespace {
    pub(crate) fn new(name: &str) -> Self {
        let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{name}/leases");
        Self { name: name.to_owned(), leases, checked: OnceCell::new() }
    }

    /// Creates a Lease as a dry run, which shows whether the namespace exists. A read of the namespace would show that
    /// too, but needs a permission that locks do not need.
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
    ///
    /// A user who may neither make a dry run nor read the namespace passes this check, and sees free locks in a missing
    /// one.
    pub(crate) async fn check_exists(&self, api: &ApiClient) -> Result<()> {
        let check = async || {
            let mut response = self.try_creation(api).await?;
            if response.status == StatusCode::FORBIDDEN {
                // Read the namespace instead. If that is forbidden too, assume that the namespace exists: the
                // permission to read Leases usually comes from a RoleBinding inside the namespace.
                response = api.send_authenticated(&Request::get(format!("/api/v1/namespaces/{}", self.name))).await?;
            }
            let is_inconclusive = !response.status.is_success() && response.error().is_retryable();
            if response.lacks("namespaces") || is_inconclusive { Err(response.error()) } else { Ok(()) }
        };
        self.checked.get_or_try_init(check).await.copied()
    }
}
