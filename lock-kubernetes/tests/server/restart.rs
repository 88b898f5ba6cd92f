//! Tests that need an API server of their own.
use std::sync::Arc;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use lock_core::{Backend, ErrorKind, LockClient, LockGuard};
use lock_lab::{Kubernetes, soon};
use tokio::time::sleep;

use crate::common::documented_role;
use crate::support::{Namespace, SECOND, until};

async fn start() -> Namespace {
    Namespace::on(Arc::new(Kubernetes::start().await.unwrap()), "shop", documented_role())
}

pub(crate) async fn holders_waiters_and_watches_survive_a_restart_of_the_api_server() {
    let namespace = start().await;
    let client = || LockClient::builder(namespace.backend()).ttl(SECOND * 120).wait(SECOND * 120).build();
    let holders = [client().lock("a").await.unwrap(), client().lock("b").shared().await.unwrap()];
    let waiters = ["a", "b"].map(|name| tokio::spawn(client().lock(name).acquire()));
    let observer = namespace.backend();
    observer.inspect(holders[0].name()).await.unwrap();
    // The server accepts requests before it has loaded the roles.
    let observe = async {
        loop {
            match observer.inspect(holders[0].name()).await {
                Ok(holder) => assert_eq!(holder.unwrap().token, Some(holders[0].token())),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
            }
            sleep(SECOND / 100).await;
        }
    };
    tokio::select! {
        restarted = namespace.cluster.restart() => restarted.unwrap(),
        () = observe => {}
    }
    for (holder, waiter) in holders.into_iter().zip(waiters) {
        holder.extend(holder.ttl()).await.unwrap();
        assert!(!waiter.is_finished());
        holder.release().await.unwrap();
        assert!(soon(waiter).await.unwrap().unwrap().token() > holder.token());
    }
    crate::watches::an_expired_watch_returns_and_the_next_one_works(namespace).await;
}

pub(crate) async fn a_thousand_locks_are_kept_with_the_default_settings() {
    let namespace = start().await;
    let client = LockClient::new(namespace.backend());
    let guards = try_join_all((0..1000).map(|number| client.lock(format!("job/{number}")).acquire())).await.unwrap();
    sleep(SECOND * 30).await;
    namespace.cluster.restart().await.unwrap();
    sleep(SECOND * 40).await;
    assert_eq!(guards.iter().filter(|guard| guard.is_held()).count(), 1000);
    assert_eq!(client.list("").await.unwrap().len(), 1000);
    stream::iter(guards).for_each_concurrent(16, async |guard: LockGuard| guard.finish().await.unwrap()).await;
    until(async || namespace.get("?limit=1").await["items"][0].is_null()).await;
}
