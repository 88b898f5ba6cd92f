//! An operator that elects its leader with the `kube::Client` that it already has.
use std::time::Duration;

use fencelock::kubernetes::{KubernetesBackend, KubernetesConfig};
use fencelock::{Lease, LockClient};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

const NAME: &str = "example-operator";

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let client = Client::try_default().await?;

    let url = format!("kubernetes://{}", client.default_namespace());
    let config = KubernetesConfig::from_url(&url.parse()?)?
        .with_client(client.clone(), async |client, request| client.send(request).await)?;
    let locks = LockClient::new(KubernetesBackend::new(config));

    // The closure runs while this replica leads. If the lease is lost, the election cancels the closure, and the
    // replica waits to be elected again.
    let maps = Api::<ConfigMap>::default_namespaced(client);
    let campaign = locks.election(NAME).campaign_with(async move |lease| lead(&maps, &lease).await);
    let result = tokio::select! {
        result = campaign => result.map(drop),
        _ = terminate.recv() => Ok(()),
    };
    // Closing the client releases the lock's Lease object, so that the next leader does not have to wait for it to
    // expire.
    locks.close(Duration::from_secs(5)).await;
    Ok(result?)
}

/// A real operator runs its `Controller` here.
async fn lead(maps: &Api<ConfigMap>, lease: &Lease) {
    println!("leading with the fencing token {}", lease.token());
    let status = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": NAME },
        "data": { "term": lease.token().to_string() },
    });
    loop {
        if let Err(error) = maps.patch(NAME, &PatchParams::apply(NAME), &Patch::Apply(&status)).await {
            eprintln!("cannot reconcile: {error}");
        }
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
}
