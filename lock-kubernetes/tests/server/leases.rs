//! What is stored in a Lease.
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use lock_core::ErrorKind::{Denied, Unavailable};
use lock_core::{Attempt, Backend, Mode, Release};
use lock_lab::{acquires, is_refused};
use lock_matrix::interceptor::response;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::common::leases;
use crate::support::{Namespace, SECOND, assert_fails, claim, intercept, until};

/// Every later release has to read these.
const FORMAT_1: &str = include_str!("format-1.json");

/// Returns the parts of a Lease that are the same in each run.
fn layout(lease: &Value) -> Value {
    let record: Value = lease["metadata"]["annotations"]["fencelock/record"].as_str().unwrap().parse().unwrap();
    let is_required = |key: &&String| !["due", "latency", "load", "queue", "traffic"].contains(&key.as_str());
    let required_keys = |part: &Value| {
        let fields = part.as_object()?;
        Some(Vec::from_iter(fields.keys().filter(is_required).cloned()))
    };
    let keys = [&record, &record["holders"][0], &record["waiter"]].map(required_keys);
    json!([lease["metadata"]["labels"], lease["spec"]["holderIdentity"], record["format"], record["name"], keys])
}

pub(crate) async fn the_stored_format_is_read_and_written() {
    let namespace = Namespace::new("format").await;
    let backend = namespace.backend();
    let fixtures: Vec<Value> = serde_json::from_str(FORMAT_1).unwrap();
    let name = |lease: &Value| lease["metadata"]["name"].as_str().unwrap().to_owned();
    join_all(fixtures.iter().map(|lease| namespace.send("POST", "", lease.clone()))).await;
    let mut writer = claim("reindex");
    let mut reader = claim("Orders/4711");
    reader.mode = Mode::Shared;
    is_refused(&backend, &mut writer).await;
    is_refused(&backend, &mut reader).await;
    let holders = backend.list("", None).await.unwrap().items;
    let shown = holders.iter().map(|it| (it.name.as_str(), it.mode, it.token.unwrap().as_u64(), it.label.as_deref()));
    assert_eq!(
        Vec::from_iter(shown),
        [("Orders/4711", Mode::Shared, 6, None), ("reindex", Mode::Exclusive, 5, Some("nightly"))]
    );
    assert_eq!(backend.raise_watermark(&writer.name, 0).await.unwrap(), 42);

    namespace.send("DELETE", "", Value::Null).await;
    writer.owner = holders[1].owner.parse().unwrap();
    writer.about.host = "web-0".into();
    acquires(&backend, &mut writer).await;
    acquires(&backend, &mut reader).await;
    let mut waiter = claim("Orders/4711");
    waiter.may_queue = true;
    is_refused(&backend, &mut waiter).await;
    backend.raise_watermark(&writer.name, 42).await.unwrap();
    for fixture in &fixtures {
        assert_eq!(layout(&namespace.get(&name(fixture)).await), layout(fixture));
    }
    assert_eq!(namespace.get("reindex").await["spec"]["leaseDurationSeconds"], writer.ttl.as_secs() + 2);
    // A lock cannot take the Lease of another name.
    acquires(&backend, &mut claim(&name(&fixtures[1]))).await;

    for fixture in &fixtures {
        namespace.send("PATCH", &name(fixture), json!({ "metadata": { "annotations": null } })).await;
    }
    is_refused(&backend, &mut claim("reindex")).await;
    assert_fails(backend.raise_watermark(&writer.name, 0).await, Denied, "is damaged");
    assert_eq!(backend.list("", None).await.unwrap().items.len(), 1);
}

pub(crate) async fn an_existing_lease_keeps_its_fields_and_is_not_deleted() {
    let namespace = Namespace::new("existing").await;
    let backend = namespace.backend();
    let owners = json!([{ "apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "1" }]);
    let metadata =
        json!({ "name": "theirs", "labels": { "a": "b" }, "annotations": { "a": "b" }, "ownerReferences": owners });
    namespace.send("POST", "", json!({ "metadata": metadata })).await;
    let mut protected = claim("protected");
    acquires(&backend, &mut protected).await;
    namespace.send("PATCH", "protected", json!({ "metadata": { "finalizers": ["example.com/keep"] } })).await;
    for claim in [protected, claim("theirs"), claim("ours"), claim("reused")] {
        claim.try_out(&backend).await.unwrap();
    }
    acquires(&namespace.backend(), &mut claim("reused")).await;
    backend.close().await;

    let left = namespace.get("").await;
    let left = Vec::from_iter(left["items"].as_array().unwrap().iter().map(|lease| &lease["metadata"]));
    assert_eq!(Vec::from_iter(left.iter().map(|lease| &lease["name"])), ["protected", "reused", "theirs"]);
    assert_eq!(left[0]["deletionTimestamp"], Value::Null);
    assert_eq!([&left[2]["labels"]["a"], &left[2]["annotations"]["a"]], ["b", "b"]);
    assert_eq!(left[2]["ownerReferences"], owners);
}

pub(crate) async fn a_dead_foreign_holder_expires_by_the_servers_clock() {
    let namespace = &Namespace::new("foreign").await;
    let expires = async |name: &str, year: u32| {
        let renewed = format!("{year}-01-01T00:00:00.000000Z");
        let spec = json!({ "holderIdentity": "go", "leaseDurationSeconds": 3, "renewTime": renewed });
        let start = Instant::now();
        namespace.send("POST", "", json!({ "metadata": { "name": name }, "spec": spec })).await;
        if name == "unstamped" {
            let lease = namespace.send("PATCH", name, json!({ "metadata": { "managedFields": [{}] } })).await;
            assert_eq!(lease["metadata"]["managedFields"], Value::Null);
        }
        // Each attempt has a new client, as with `lockctl run -n`.
        until(async || matches!(namespace.backend().try_acquire(&claim(name)).await.unwrap(), Attempt::Granted(_)))
            .await;
        assert!(start.elapsed() > SECOND * 3, "{name}");
    };
    join_all([expires("behind", 2001), expires("ahead", 2999), expires("unstamped", 2001)]).await;

    namespace.send("PATCH", "ahead", json!({ "spec": { "holderIdentity": "go" } })).await;
    let backend = namespace.backend();
    let mut in_doubt = claim("ahead");
    in_doubt.unsure = true;
    assert_eq!(backend.release(&in_doubt).await.unwrap(), Release::NotHeld);
    assert_eq!(
        backend.inspect(&in_doubt.name).await.unwrap().map(|it| (it.owner, it.token)),
        Some(("go".into(), None))
    );
    assert_eq!(backend.force_release(&in_doubt.name, None).await.unwrap(), Release::Released);
    acquires(&backend, &mut claim("ahead")).await;
}

pub(crate) async fn a_late_acquire_fails_after_a_release_or_a_deletion() {
    let namespace = Namespace::new("late").await;
    for (name, status) in [("released", 409), ("deleted", 409), ("untouched", 200)] {
        let is_first = AtomicBool::new(true);
        let (backend, log) = intercept(&namespace, move |request| {
            if !request.head.starts_with("PUT") {
                return None;
            }
            // The first update gets no response, and does not reach the server.
            let was_first = is_first.swap(false, Ordering::Relaxed);
            was_first.then(String::new)
        })
        .await;
        let mut claim = claim(name);
        claim.unsure = !backend.try_acquire(&claim).await.unwrap_err().had_no_effect();
        let late = log.lock().unwrap().pop().unwrap().body;
        match name {
            "released" => assert_eq!(backend.release(&claim).await.unwrap(), Release::NotHeld),
            "deleted" => drop(namespace.send("DELETE", name, Value::Null).await),
            _ => {}
        }
        drop(backend);
        let (late_status, _) = namespace.cluster.request("PUT", &format!("{}/{name}", leases("late")), &late).await;
        assert_eq!(late_status, status);
    }
}

pub(crate) async fn a_listing_has_all_pages() {
    let namespace = Namespace::new("pages").await;
    let names = ["A", "a", "b/1", "c", "z"];
    for name in names {
        acquires(&namespace.backend(), &mut claim(name)).await;
    }
    let expires = AtomicBool::new(true);
    let (backend, _) = intercept(&namespace, move |request| {
        request.head = request.head.replace("limit=500", "limit=2");
        if !request.head.contains("continue") {
            return None;
        }
        let has_expired = expires.swap(false, Ordering::Relaxed);
        has_expired.then(|| response("410 Gone", ""))
    })
    .await;
    assert_fails(backend.list("", None).await, Unavailable, "the listing has expired");
    let holders = backend.list("", None).await.unwrap().items;
    assert_eq!(Vec::from_iter(holders.iter().map(|holder| holder.name.as_str())), names);
}

pub(crate) async fn the_largest_record_fits_in_a_lease() {
    let backend = Namespace::new("large").await.backend();
    let name = "\"".repeat(512);
    join_all((0..256).map(async |_| {
        let mut reader = claim(&name);
        reader.mode = Mode::Shared;
        reader.about.label = Some("\"".repeat(256));
        reader.about.host = "h".repeat(253).into();
        acquires(&backend, &mut reader).await
    }))
    .await;
    assert_eq!(backend.holders(&claim(&name).name).await.unwrap().len(), 256);
}
