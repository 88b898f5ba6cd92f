use std::collections::BTreeMap;

use lock_core::{Backend, ErrorKind, Mode, Release};
use lock_lab::{acquires, is_refused, minio_url};
use lock_matrix::interceptor::{Log, response};
use object_store::ObjectStoreExt;
use serde_json::Value;
use tokio::io::AsyncReadExt;

use crate::common::backend;
use crate::support::{SECOND, assert_fails, claim, failure, intercept, objects, server};

fn take_methods(log: &Log) -> String {
    Vec::from_iter(log.lock().unwrap().drain(..).map(|request| request.method().to_owned())).join(" ")
}

async fn listed(backend: &dyn Backend, prefix: &str) -> Vec<String> {
    backend.list(prefix, None).await.unwrap().items.iter().map(|holder| holder.name.to_string()).collect()
}

pub(crate) async fn the_stored_format_is_read_and_written() {
    let objects = objects(server().await);
    let stored: BTreeMap<String, String> = serde_json::from_str(include_str!("format-1.json")).unwrap();
    for (key, content) in &stored {
        objects.put(&format!("format/{key}").into(), content.clone().into()).await.unwrap();
    }
    let backend = backend(&minio_url(server().await, "format/"));
    let held = ["Orders/4711".to_owned(), "x".repeat(181)];
    assert_eq!(listed(&backend, "").await, held);
    for name in held {
        is_refused(&backend, &mut claim(&name)).await;
    }
    assert_eq!(backend.raise_watermark(&"job".parse().unwrap(), 0).await.unwrap(), 42);

    let mut claim = claim("free");
    assert_eq!(acquires(&backend, &mut claim).await.token.as_u64(), 9_000_000_000_000_001);
    backend.release(&claim).await.unwrap();
    let written = objects.get(&"format/locks/free".into()).await.unwrap().bytes().await.unwrap();
    let shape = |text: &[u8]| {
        let mut required: BTreeMap<String, Value> = serde_json::from_slice(text).unwrap();
        required.remove("traffic");
        (text.len(), Vec::from_iter(required.into_keys()))
    };
    assert_eq!(shape(&written), shape(stored["locks/free"].as_bytes()));
}

pub(crate) async fn every_name_has_its_own_object() {
    assert_distinct_names(&minio_url(server().await, "names/%C3%BC%20a+b=c%25")).await;
}

pub(crate) async fn assert_distinct_names(url: &str) {
    let backend = backend(url);
    let short =
        ["g/h", "g", "G", "g/", "g//h", "g_2fh", "g%2Fh", "x/../g", ".", "..", "/", "a b", "a+b", "?#&", "xl.meta"];
    let long = ["x".repeat(180), "x".repeat(181), "x".repeat(182), "ü".repeat(256)];
    let mut names = Vec::from_iter(short.map(str::to_owned).into_iter().chain(long));
    names.sort();
    for name in names.iter().rev() {
        acquires(&backend, &mut claim(name)).await;
    }
    for prefix in ["", "g", "g/", "ü", &"x".repeat(181)] {
        assert_eq!(
            listed(&backend, prefix).await,
            Vec::from_iter(names.iter().filter(|name| name.starts_with(prefix)).cloned())
        );
    }
}

pub(crate) async fn each_operation_needs_the_documented_requests() {
    let (address, log) = intercept(|_| None).await;
    let backend = backend(&minio_url(address, "requests"));
    backend.quick_preflight(SECOND).await;
    assert_eq!(take_methods(&log), "GET PUT PUT PUT PUT PUT PUT GET DELETE");
    for expected in ["GET PUT PUT GET PUT", "GET PUT GET PUT"] {
        let mut claim = claim("free");
        acquires(&backend, &mut claim).await;
        backend.release(&claim).await.unwrap();
        assert_eq!(take_methods(&log), expected);
    }
    acquires(&backend, &mut claim("held")).await;
    take_methods(&log);
    is_refused(&backend, &mut claim("held")).await;
    assert_eq!(take_methods(&log), "GET");
    assert_eq!(listed(&backend, "").await, ["held"]);
    assert_eq!(take_methods(&log), "GET GET");
}

/// On Amazon S3, the `Date` of an error is behind that of a success. Here it is behind by more than the TTL.
pub(crate) async fn the_first_grant_of_a_name_does_not_count_from_the_date_of_its_404() {
    let missing = failure("404 X\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT", "NoSuchKey");
    let (address, _) =
        intercept(move |request| request.head.starts_with("GET /shop/lag/locks/").then(|| missing.clone())).await;
    let lagging = backend(&minio_url(address, "lag"));
    let rival = backend(&minio_url(server().await, "lag"));
    for (name, mode) in [("writer", Mode::Exclusive), ("reader", Mode::Shared)] {
        let mut first = claim(name);
        first.mode = mode;
        acquires(&lagging, &mut first).await;
        is_refused(&rival, &mut claim(name)).await;
    }
}

pub(crate) async fn a_listing_has_all_pages() {
    let (address, _) = intercept(|request| {
        let (name, next) = if request.head.contains("continuation-token=more") { ("b", "") } else { ("a", "more") };
        let page = format!(
            "<ListBucketResult><NextContinuationToken>{next}</NextContinuationToken><Contents>\
             <Key>pages/locks/{name}</Key><Size>513</Size><LastModified>2026-01-01T00:00:00Z</LastModified>\
             </Contents></ListBucketResult>"
        );
        request.head.contains("list-type").then(|| response("200 X\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT", &page))
    })
    .await;
    let backend = backend(&minio_url(address, "pages"));
    acquires(&backend, &mut claim("a")).await;
    acquires(&backend, &mut claim("b")).await;
    assert_eq!(listed(&backend, "").await, ["a", "b"]);
}

pub(crate) async fn a_late_write_fails_after_the_release_of_its_claim() {
    let (address, log) = intercept(|request| request.grants().then(|| failure("504 X", ""))).await;
    let backend = backend(&minio_url(address, "late"));
    for (name, releases, status) in [("control", false, "HTTP/1.1 200"), ("released", true, "HTTP/1.1 412")] {
        let mut claim = claim(name);
        claim.unsure = !backend.try_acquire(&claim).await.unwrap_err().had_no_effect();
        let late = log.lock().unwrap().pop().unwrap();
        if releases {
            backend.release(&claim).await.unwrap();
        }
        let mut response = String::new();
        late.forward(server().await).await.unwrap().read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with(status));
        assert_eq!(backend.inspect(&claim.name).await.unwrap().is_none(), releases);
    }
}

pub(crate) async fn other_content_is_kept_until_a_force_release() {
    let objects = objects(server().await);
    let backend = backend(&minio_url(server().await, "damaged"));
    let path = "damaged/locks/a".into();
    for content in [Vec::new(), vec![0xff], lock_record::Record::new(claim("b").name).encode().into()] {
        objects.put(&path, content.clone().into()).await.unwrap();
        assert_fails(backend.try_acquire(&claim("a")).await, ErrorKind::Denied, "is damaged");
        assert_eq!(objects.get(&path).await.unwrap().bytes().await.unwrap(), content);
        assert_eq!(backend.force_release(&claim("a").name, None).await.unwrap(), Release::Released);
        acquires(&backend, &mut claim("a")).await;
    }
}

pub(crate) async fn each_write_requests_the_configured_encryption() {
    for (options, sse, key) in
        [("&sse=AES256", "AES256", None), ("&sse=aws:kms&sse_kms_key=locks", "aws:kms", Some("locks"))]
    {
        let (address, log) = intercept(|_| None).await;
        let backend = backend(&(minio_url(address, "encrypted") + options));
        claim(sse).try_out(&backend).await.unwrap();
        acquires(&backend, &mut claim(sse)).await;
        assert_eq!(listed(&backend, sse).await, [sse]);
        for write in log.lock().unwrap().iter().filter(|request| request.method() == "PUT") {
            assert_eq!(write.header("x-amz-server-side-encryption"), Some(sse));
            assert_eq!(write.header("x-amz-server-side-encryption-aws-kms-key-id"), key);
        }
    }
}
