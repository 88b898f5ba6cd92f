use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::{Backend, Claim, Watching};
use lock_lab::{acquires, soon};
use lock_matrix::interceptor::Log;
use serde_json::Value;

use crate::support::{Namespace, claim, intercept, until};

fn count(log: &Log, text: &str) -> usize {
    log.lock().unwrap().iter().filter(|request| request.head.contains(text)).count()
}

/// Checks that a watch is still waiting when `is_ready` holds, and returns after the Lease is deleted.
async fn reports_deletion(namespace: &Namespace, backend: &dyn Backend, held: &Claim, is_ready: impl Fn() -> bool) {
    let mut watch = pin!(backend.watch(held, Watching::Grant));
    tokio::select! {
        () = &mut watch => panic!("the watch returned without a change"),
        () = until(async || is_ready()) => {}
    }
    namespace.send("DELETE", held.name.as_str(), Value::Null).await;
    soon(watch).await;
}

/// The server must have been restarted, so that it has forgotten its first versions.
pub(crate) async fn an_expired_watch_returns_and_the_next_one_works(namespace: Namespace) {
    let mut held = claim("c");
    acquires(&namespace.backend(), &mut held).await;
    let is_first = AtomicBool::new(true);
    let (backend, log) = intercept(&namespace, move |request| {
        if request.head.contains("watch=true") && is_first.swap(false, Ordering::Relaxed) {
            request.head = request.head.replace("resourceVersion=", "resourceVersion=1&ignored=");
        }
        None
    })
    .await;
    soon(backend.watch(&held, Watching::Grant)).await;
    reports_deletion(&namespace, &backend, &held, || count(&log, "leases/c ") == 2).await;
    assert_eq!(count(&log, "%3Dc HTTP"), 2);
}

pub(crate) async fn a_watch_that_the_server_ends_is_resumed() {
    let namespace = Namespace::new("resumed").await;
    let mut held = claim("a");
    acquires(&namespace.backend(), &mut held).await;
    let (backend, log) = intercept(&namespace, |request| {
        request.head = request.head.replace("watch=true", "watch=true&timeoutSeconds=1");
        None
    })
    .await;
    reports_deletion(&namespace, &backend, &held, || count(&log, "watch=true") >= 3).await;
    assert_eq!(count(&log, "%3Da HTTP"), 1);
}

pub(crate) async fn many_leases_share_a_few_watches() {
    let namespace = Namespace::new("many").await;
    let holder = namespace.backend();
    let mut claims = Vec::from_iter((0..20).map(|number| claim(&number.to_string())));
    for claim in &mut claims {
        acquires(&holder, claim).await;
    }
    let (backend, log) = intercept(&namespace, |_| None).await;
    let mut watches = FuturesUnordered::from_iter(claims.iter().map(async |claim| {
        backend.watch(claim, Watching::Grant).await;
        &claim.name
    }));
    tokio::select! {
        name = watches.next() => panic!("the watch of {name:?} returned without a change"),
        () = until(async || count(&log, "leases/") == claims.len()) => {}
    }
    for claim in &claims {
        holder.release(claim).await.unwrap();
        assert_eq!(soon(watches.next()).await, Some(&claim.name));
    }
    assert_eq!([count(&log, "watch=true"), count(&log, "labelSelector")], [9, 1]);
}
