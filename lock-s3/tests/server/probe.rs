use std::collections::HashMap;

use futures_util::TryStreamExt;
use futures_util::future::join_all;
use lock_core::ErrorKind::{Unavailable, Unsupported};
use lock_core::{Backend, Level};
use lock_lab::{USUAL_TTL, acquires, minio_url, refusal};
use lock_matrix::interceptor::{Request, response};
use object_store::ObjectStore;
use tokio::time::Instant;

use crate::common::backend;
use crate::support::{admin, assert_fails, claim, failure, intercept, objects, remarks, server};

#[derive(Clone, Copy)]
enum Check {
    Atomic,
    Ignored,
    BeforeBody,
    AlwaysFails,
    WeakTag,
}

/// Simulates the probe objects. `check` applies to the header `condition`, and `headers` to reads.
fn simulate(condition: &'static str, check: Check, headers: &'static str) -> impl FnMut(&Request) -> Option<String> {
    let mut objects = HashMap::<String, Vec<Instant>>::new();
    move |request| {
        let path = request.head.split(' ').nth(1).filter(|path| path.contains("/.fence-probe-"))?;
        let writes = objects.entry(path.to_owned()).or_default();
        if request.method() != "PUT" {
            let weak = if matches!(check, Check::WeakTag) { "W/" } else { "" };
            // Like some proxies, it sends no Content-Length.
            return Some(format!("HTTP/1.0 200 X\r\nETag: {weak}{}{headers}\r\n\r\nx", writes.len()));
        }
        let expected = request.header("if-match").map_or(0, |tag| tag.parse().unwrap());
        let applied_check = if request.header(condition).is_some() { check } else { Check::Atomic };
        let is_accepted = match applied_check {
            Check::Atomic | Check::WeakTag => expected == writes.len(),
            Check::Ignored => true,
            Check::BeforeBody => expected == writes.partition_point(|written| *written < request.started),
            Check::AlwaysFails => false,
        };
        if is_accepted {
            writes.push(Instant::now());
        }
        let status = if is_accepted { 200 } else { 412 };
        Some(response(&format!("{status} X\r\nETag: {}", writes.len()), ""))
    }
}

pub(crate) async fn a_store_that_ignores_a_condition_or_checks_it_early_is_refused_even_without_a_preflight() {
    for condition in ["if-none-match", "if-match"] {
        for (check, text) in [
            (Check::Ignored, "ignores"),
            (Check::BeforeBody, "overlapping"),
            (Check::AlwaysFails, "rejects"),
            (Check::WeakTag, "ETag"),
        ] {
            let (address, log) = intercept(simulate(condition, check, "")).await;
            let backend = backend(&minio_url(address, "faulty"));
            assert_fails(backend.try_acquire(&claim("a")).await, Unsupported, text);
            assert_fails(refusal(backend.quick_preflight(USUAL_TTL).await).map_or(Ok(()), Err), Unsupported, text);
            let log = log.lock().unwrap();
            // One resent write also looks like a server that rejects all, so that result is checked twice.
            let probes = if matches!(check, Check::AlwaysFails) { 2 } else { 1 };
            assert_eq!(log.iter().filter(|it| it.method() == "DELETE").count(), probes, "the verdict is final");
            assert!(log.iter().all(|request| !request.head.starts_with("PUT /shop/faulty/locks")));
        }
    }
}

pub(crate) async fn doctor_finds_a_fault_that_the_first_probe_misses() {
    let mut faulty = simulate("if-none-match", Check::BeforeBody, "");
    let mut probes = 0;
    let (address, _) = intercept(move |request| {
        if request.method() == "DELETE" {
            probes += 1;
        }
        if probes >= 5 { faulty(request) } else { None }
    })
    .await;
    assert_eq!(
        remarks(backend(&minio_url(address, "rare")).preflight(USUAL_TTL).await),
        [(Level::Refused, "creations")]
    );
}

pub(crate) async fn the_probe_of_a_fence_survives_resets_after_a_conflict() {
    let mut store = simulate("if-match", Check::Atomic, "");
    let mut resets_left = 2;
    let (address, log) = intercept(move |request| {
        if resets_left > 0 && request.header("if-match").is_some() {
            resets_left -= 1;
            return Some(String::new());
        }
        store(request)
    })
    .await;
    lock_fence::ConditionalStore::new(objects(address)).await.unwrap();
    assert_eq!(log.lock().unwrap().iter().filter(|request| request.method() == "PUT").count(), 9 + 2);
}

pub(crate) async fn a_failed_probe_is_repeated_and_concurrent_calls_share_one() {
    let mut outage = Some(failure("503 X", "SlowDown"));
    let (address, log) = intercept(move |request| if request.method() == "PUT" { outage.take() } else { None }).await;
    let backend = backend(&minio_url(address, "repeated"));
    assert!(assert_fails(backend.try_acquire(&claim("a")).await, Unavailable, "throttling").had_no_effect());
    join_all(["a", "b", "c"].map(async |name| acquires(&backend, &mut claim(name)).await)).await;
    assert_eq!(log.lock().unwrap().iter().filter(|request| request.method() == "DELETE").count(), 2);
}

pub(crate) async fn concurrent_doctors_pass_and_leave_one_object() {
    let address = server().await;
    let doctor = async |_| remarks(backend(&minio_url(address, "doctors")).preflight(USUAL_TTL).await);
    assert_eq!(join_all((0..2).map(doctor)).await.concat(), []);
    let left: Vec<_> = objects(address).list(Some(&"doctors".into())).try_collect().await.unwrap();
    assert_eq!(left.len(), 1, "{left:?}");
}

pub(crate) async fn versioning_and_the_expiry_of_current_objects_are_reported() {
    let xml = ("content-type", "application/xml");
    admin("PUT", "/versioned", xml, "").await;
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    admin("PUT", "/versioned?versioning=", xml, versioning).await;
    // The first is like the manual's rules.
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>ci/</Prefix></Filter>\
                 <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
                 <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule>\
                 <Rule><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter>\
                 <Expiration><Days>7</Days></Expiration></Rule></LifecycleConfiguration>";
    admin("PUT", "/versioned?lifecycle=", ("content-md5", "a/y7pzQkhxyohh6q0N0Dag=="), rules).await;
    let doctor = async |prefix| {
        remarks(
            backend(&minio_url(server().await, prefix).replace("@shop", "@versioned")).quick_preflight(USUAL_TTL).await,
        )
    };
    claim("a").try_out(&backend(&minio_url(server().await, "ci").replace("@shop", "@versioned"))).await.unwrap();
    assert_eq!(doctor("ci").await, [(Level::Note, "versioning")]);
    assert_eq!(doctor("tmp").await, [(Level::Note, "versioning"), (Level::Warning, "lifecycle")]);
}

pub(crate) async fn replication_and_different_clocks_are_reported() {
    for (header, check) in [
        ("\r\nx-amz-replication-status: PENDING", "replication"),
        ("\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT", "clocks"),
    ] {
        let (address, _) = intercept(simulate("if-match", Check::Atomic, header)).await;
        assert_eq!(
            remarks(backend(&minio_url(address, "ci")).quick_preflight(USUAL_TTL).await),
            [(Level::Warning, check)]
        );
    }
}

pub(crate) async fn the_date_of_an_error_is_not_reported_as_clock_skew() {
    let mut server = simulate("if-match", Check::Atomic, "");
    let lagging = "412 X\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT";
    let (address, _) = intercept(move |request| Some(server(request)?.replace("412 X", lagging))).await;
    assert_eq!(remarks(backend(&minio_url(address, "ci")).quick_preflight(USUAL_TTL).await), []);
}
