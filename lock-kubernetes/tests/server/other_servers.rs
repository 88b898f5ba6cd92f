//! Responses that the tests' API server never sends.
use lock_core::{Backend, ErrorKind};
use lock_lab::{acquires, is_refused, refusal};
use lock_matrix::interceptor::response;
use serde_json::{Value, json};

use crate::support::{DATE, Namespace, SECOND, assert_fails, claim, intercept};

/// Returns a backend whose server has `lease`, and accepts every update.
async fn serving(namespace: &Namespace, lease: Value) -> impl Backend {
    let lease = lease.to_string();
    let ok = format!("200 OK\r\n{DATE}");
    let (backend, _) = intercept(namespace, move |request| {
        let body = if request.body.is_empty() { &lease } else { &request.body };
        Some(response(&ok, body))
    })
    .await;
    backend
}

fn lease(version: &str) -> Value {
    json!({ "kind": "Lease", "metadata": { "name": "a", "uid": "1", "resourceVersion": version } })
}

pub(crate) async fn a_version_in_nanoseconds_gives_a_token_and_other_large_ones_are_refused() {
    let namespace = Namespace::new("versions").await;
    let backend = serving(&namespace, lease("1767225600123456001")).await;
    assert_eq!(acquires(&backend, &mut claim("a")).await.token.as_u64(), 1_767_225_600_123_456);
    for version in ["9007199254740992", "99999999999999999999999", "opaque"] {
        let attempt = serving(&namespace, lease(version)).await.try_acquire(&claim("a")).await;
        assert_fails(attempt, ErrorKind::Unsupported, "below 2^53");
    }
}

pub(crate) async fn a_stamp_that_renewals_do_not_move_expires_no_foreign_holder() {
    let mut lease = lease("7");
    lease["metadata"]["managedFields"] =
        json!([{ "time": "2025-12-31T23:00:00Z", "fieldsV1": { "f:spec": { "f:renewTime": {} } } }]);
    lease["spec"] =
        json!({ "holderIdentity": "go", "leaseDurationSeconds": 15, "renewTime": "2025-12-31T23:59:59.000000Z" });
    is_refused(&serving(&Namespace::new("stamps").await, lease).await, &mut claim("a")).await;
}

pub(crate) async fn a_gateway_that_forbids_the_probes_blocks_no_lock() {
    let is_probe = |line: &str| ["dryRun", "/readyz", "/api/v1"].iter().any(|part| line.contains(part));
    let namespace = Namespace::new("gateway").await;
    let (backend, _) =
        intercept(&namespace, move |request| is_probe(&request.head).then(|| response("403 Forbidden", ""))).await;
    assert!(refusal(backend.preflight(SECOND).await).is_none());
}
