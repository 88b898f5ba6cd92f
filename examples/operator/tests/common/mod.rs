use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use lock_lab::Kubernetes;
use serde_json::json;

pub(crate) const RBAC: &str = include_str!("../../rbac.yaml");

/// Writes a kubeconfig for the service account in the namespace `shop`, with the API server at `address`.
pub(crate) fn kubeconfig(cluster: &Kubernetes, address: SocketAddr) -> PathBuf {
    let server = json!({ "server": format!("https://{address}"), "certificate-authority": cluster.file("ca.pem") });
    let token = fs::read_to_string(cluster.file("shop.token")).unwrap();
    let config = json!({
        "current-context": "a",
        "contexts": [{ "name": "a", "context": { "cluster": "a", "user": "a", "namespace": "shop" } }],
        "clusters": [{ "name": "a", "cluster": server }],
        "users": [{ "name": "a", "user": { "token": token.trim() } }],
    });
    let file = cluster.file(&format!("{}.kubeconfig", address.port()));
    fs::write(&file, config.to_string()).unwrap();
    file
}
