use lock_kubernetes::{KubernetesBackend, KubernetesConfig};

/// Returns the manual's service account, Role and RoleBinding.
pub(crate) fn documented_role() -> &'static str {
    let (_, permissions) = include_str!("../../manual.md").split_once("## Permissions").unwrap();
    permissions.split("```").nth(1).unwrap().strip_prefix("yaml\n").unwrap()
}

#[allow(dead_code, reason = "the conformance suite needs the store")]
pub(crate) fn backend(url: &str) -> KubernetesBackend {
    KubernetesBackend::new(KubernetesConfig::from_url(&url.parse().unwrap()).unwrap())
}

pub(crate) fn leases(namespace: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases")
}
