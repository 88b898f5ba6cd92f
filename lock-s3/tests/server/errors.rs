use lock_core::ErrorKind::{Denied, InvalidConfig, Unavailable, Unsupported};
use lock_core::{Backend, Credentials};
use lock_lab::{USUAL_TTL, acquires, minio_url, refusal};
use lock_matrix::interceptor::response;

use crate::common::backend;
use crate::support::{SECOND, assert_fails, claim, failure, intercept, server, with_provider};

pub(crate) async fn a_missing_bucket_is_neither_a_free_lock_nor_a_watermark_of_0() {
    assert_missing(&minio_url(server().await, "ci").replace("@shop", "@typo")).await;
}

pub(crate) async fn assert_missing(url: &str) {
    let backend = backend(url);
    let claim = claim("a");
    for result in [
        refusal(backend.preflight(USUAL_TTL).await).map_or(Ok(()), Err),
        backend.try_acquire(&claim).await.map(drop),
        backend.extend(&claim).await.map(drop),
        backend.release(&claim).await.map(drop),
        backend.force_release(&claim.name, None).await.map(drop),
        backend.raise_watermark(&claim.name, 0).await.map(drop),
        backend.list("", None).await.map(drop),
        backend.list_watermarks(None).await.map(drop),
        backend.inspect(&claim.name).await.map(drop),
    ] {
        assert_fails(result, InvalidConfig, "the bucket does not exist");
    }
}

pub(crate) async fn an_endpoint_with_the_bucket_gives_no_second_set_of_locks() {
    let backend = backend(&(minio_url(server().await, "ci") + "/shop"));
    assert_fails(backend.try_acquire(&claim("a")).await, InvalidConfig, "remove the bucket's name");
}

pub(crate) async fn a_failed_read_is_never_a_free_lock() {
    for (reply, kind, text) in [
        (response("404 X", "not found"), InvalidConfig, "wrong endpoint"),
        (response("200 X", "<html>"), Unavailable, "check the endpoint"),
        (response("302 X\r\nLocation: /login", ""), InvalidConfig, "wrong endpoint"),
        (failure("404 X", "NoSuchKey"), Unavailable, "no Date header"),
        (failure("301 X\r\nx-amz-bucket-region: us-east-1", "PermanentRedirect"), InvalidConfig, "wrong region"),
        (failure("307 X", "TemporaryRedirect"), Unavailable, "check the region"),
        (failure("403 X", "AccessDenied"), Denied, "no permission to read or to list"),
        (failure("403 X", "RequestTimeTooSkewed"), Denied, "RequestTimeTooSkewed"),
        (failure("503 X", "SlowDown"), Unavailable, "throttling"),
    ] {
        let (address, log) = intercept(move |_| Some(reply.clone())).await;
        let error = assert_fails(backend(&minio_url(address, "ci")).try_acquire(&claim("a")).await, kind, text);
        assert!(error.had_no_effect());
        assert_eq!(log.lock().unwrap().len(), 1, "{text}");
    }
}

pub(crate) async fn a_failed_write_is_not_resent_and_may_have_had_an_effect() {
    for (reply, kind, retry_after) in [
        (failure("503 X", "SlowDown"), Unavailable, None),
        (response("429 X\r\nRetry-After: 3", ""), Unavailable, Some(SECOND * 3)),
        (failure("500 X", "InternalError"), Unavailable, None),
        (failure("400 X", "RequestTimeout"), Unavailable, None),
        (response("200 X", "no ETag"), Unavailable, None),
        (String::new(), Unavailable, None),
        (failure("404 X", "NoSuchBucket"), InvalidConfig, None),
        (failure("501 X", "NotImplemented"), Unsupported, None),
    ] {
        let (address, log) = intercept(move |request| request.grants().then(|| reply.clone())).await;
        let error = backend(&minio_url(address, "failed")).try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.retry_after(), error.had_no_effect()),
            (kind, retry_after, kind != Unavailable)
        );
        assert_eq!(log.lock().unwrap().iter().filter(|request| request.grants()).count(), 1, "{error}");
    }
}

pub(crate) async fn each_kind_of_conflict_leads_to_a_new_read() {
    let mut replies =
        vec![failure("409 X", "ConditionalRequestConflict"), failure("404 X", "NoSuchKey"), response("412 X", "")];
    let (address, log) = intercept(move |request| if request.grants() { replies.pop() } else { None }).await;
    acquires(&backend(&minio_url(address, "conflicts")), &mut claim("a")).await;
    let log = log.lock().unwrap();
    let methods = log.iter().skip_while(|request| !request.grants()).map(|request| request.method());
    assert_eq!(Vec::from_iter(methods), ["PUT", "GET", "PUT", "GET", "PUT", "GET", "PUT"]);
}

pub(crate) async fn no_error_shows_a_secret() {
    let body = "<Error><Code>ExpiredToken</Code><Message>hunter2 expired</Message><Token-0>hunter2</Token-0></Error>";
    let (address, _) = intercept(|_| Some(response("400 X", body))).await;
    for (token, kind, text) in [("hunter2", Denied, "ExpiredToken"), ("hunter2\nx", InvalidConfig, "session token")] {
        let backend =
            with_provider(address, move || Ok(Credentials::new("hunter3").with_user("id").with_session_token(token)));
        let error = assert_fails(backend.try_acquire(&claim("a")).await, kind, text);
        assert!(!format!("{error:?} {backend:?}").contains("hunter"), "{error:?}");
    }
    let backend = backend(&minio_url(server().await, "ci").replace('@', "hunter2@"));
    let error = assert_fails(backend.try_acquire(&claim("a")).await, Denied, "rejected the credentials");
    assert!(!format!("{error:?} {backend:?}").contains("hunter"), "{error:?}");
}
