use lock_core::ErrorKind::{Denied, InvalidConfig, Unavailable};
use lock_core::{Backend, Extension, Release};
use lock_lab::{acquires, refusal};
use lock_matrix::interceptor::response;

use crate::common::backend;
use crate::support::{DATE, Namespace, SECOND, assert_fails, claim, intercept, until};

pub(crate) async fn a_missing_namespace_is_neither_a_free_lock_nor_a_watermark_of_0() {
    let cluster = Namespace::new("local").await.cluster;
    Namespace::new("viewer").await;
    cluster.kubectl("create clusterrole viewer --verb=get,list --resource=leases,namespaces", "");
    cluster.kubectl("create clusterrolebinding viewer --clusterrole=viewer --serviceaccount=viewer:locks", "");
    for (user, kind) in [("admin", InvalidConfig), ("local", Denied), ("viewer", InvalidConfig)] {
        let backend = backend(&cluster.url(cluster.api_server.address(), "typo", user));
        let claim = claim("a");
        assert_fails(backend.try_acquire(&claim).await, kind, "\"typo\"");
        assert_fails(backend.inspect(&claim.name).await, kind, "\"typo\"");
        assert_fails(backend.raise_watermark(&claim.name, 0).await, kind, "\"typo\"");
        assert_fails(backend.list("", None).await, kind, "\"typo\"");
        assert!(refusal(backend.quick_preflight(SECOND).await).unwrap().to_string().contains("exist"));
    }
}

pub(crate) async fn a_terminating_namespace_refuses_new_leases_and_keeps_its_holders() {
    let namespace = Namespace::new("terminating").await;
    let backend = namespace.backend();
    let mut held = claim("a");
    acquires(&backend, &mut held).await;
    namespace.cluster.kubectl("delete namespace terminating --wait=false", "");
    let is_deleted = |error: lock_core::Error| error.to_string().contains("the namespace is being deleted");
    until(async || refusal(backend.quick_preflight(SECOND).await).is_some_and(is_deleted)).await;
    assert_fails(backend.try_acquire(&claim("b")).await, Denied, "the namespace is being deleted");
    assert_ne!(backend.extend(&held).await.unwrap(), Extension::Lost);
    assert_eq!(backend.release(&held).await.unwrap(), Release::Released);
}

pub(crate) async fn a_failed_write_reports_whether_it_may_have_had_an_effect() {
    let namespace = Namespace::new("failures").await;
    for (head, kind, text, had_no_effect, retry_after) in [
        ("429 Too Many Requests\r\nRetry-After: 3", Unavailable, "throttling", true, Some(SECOND * 3)),
        ("500 Internal Server Error", Unavailable, "HTTP 500", false, None),
        ("504 Gateway Timeout", Unavailable, "HTTP 504", false, None),
        ("422 Unprocessable Entity", Denied, "HTTP 422", true, None),
        ("garbage", Unavailable, "127.0.0.1", false, None),
    ] {
        let (backend, log) =
            intercept(&namespace, |request| request.head.starts_with("PUT").then(|| response(head, ""))).await;
        let error = assert_fails(backend.try_acquire(&claim("a")).await, kind, text);
        assert_eq!((error.had_no_effect(), error.retry_after()), (had_no_effect, retry_after), "{head}");
        assert_eq!(log.lock().unwrap().iter().filter(|request| request.head.starts_with("PUT")).count(), 1);
    }
}

pub(crate) async fn the_response_of_a_proxy_is_never_a_free_lock() {
    let namespace = Namespace::new("proxy").await;
    for (head, body, kind, text) in [
        (format!("404 Not Found\r\n{DATE}"), "no route", InvalidConfig, "no Kubernetes API"),
        (format!("400 Bad Request\r\n{DATE}"), "", InvalidConfig, "https://"),
        (format!("302 Found\r\n{DATE}"), "", InvalidConfig, "no Kubernetes API"),
        (format!("200 OK\r\n{DATE}"), "<html>", Unavailable, "not from a Kubernetes API server"),
        (format!("200 OK\r\n{DATE}"), r#"{"kind": "Lease"}"#, Unavailable, "invalid Lease"),
        (format!("403 Forbidden\r\n{DATE}"), "", Unavailable, "may still be starting"),
        ("404 Not Found".to_owned(), r#"{"details": {"kind": "leases"}}"#, Unavailable, "no Date header"),
    ] {
        let (backend, _) = intercept(&namespace, move |_| Some(response(&head, body))).await;
        assert!(assert_fails(backend.try_acquire(&claim("a")).await, kind, text).had_no_effect());
        assert_fails(backend.inspect(&claim("a").name).await, kind, text);
    }
}

pub(crate) async fn a_write_that_the_server_alters_is_no_grant() {
    let namespace = Namespace::new("webhook").await;
    for (name, field) in [("a", "fencelock/record"), ("b", "holderIdentity")] {
        let (backend, _) = intercept(&namespace, move |request| {
            request.body = request.body.replace(field, &"x".repeat(field.len()));
            None
        })
        .await;
        assert_fails(backend.try_acquire(&claim(name)).await, Denied, "admission webhooks");
    }
}
