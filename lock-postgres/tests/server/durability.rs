//! Crashes and failovers.
use std::time::Duration;

use lock_core::{Backend, ErrorKind};
use lock_lab::{Data, Server, WallClocks, acquires, postgres, soon};

use crate::support::{claim, client, is_held, open, sql, start, start_standby, until, url};

pub(crate) async fn a_crash_keeps_locks_and_tokens_despite_asynchronous_commit() {
    let clocks = WallClocks::new(1).unwrap();
    let settings = ["--synchronous-commit=off", "--wal-writer-delay=10s"];
    let server = Server::start(|port| clocks.for_server(postgres(port).with_args(settings), 0)).await.unwrap();
    let backend = open(&url(server.address(), ""));
    let mut released = claim("released");
    // The release of a long lease is durable.
    released.ttl = Duration::from_secs(600);
    acquires(&backend, &mut claim("held")).await;
    let before = acquires(&backend, &mut released).await.token;
    backend.release(&released).await.unwrap();

    clocks.set_offset(0, -3600).unwrap();
    server.restart(Data::Kept).await.unwrap();
    assert_eq!(sql(&server, &format!("SELECT date_part('epoch', now()) * 1e6 < {before}")).await, "t");
    let backend = open(&url(server.address(), ""));
    assert!(is_held(&backend, "held").await);
    assert!(acquires(&backend, &mut claim("released")).await.token > before);
}

/// Whether the release reaches the disk before the crash is up to the server.
pub(crate) async fn a_release_that_a_crash_undoes_blocks_the_lock_until_its_expiry_at_most() {
    let server = start(&["--wal-writer-delay=10s"]).await;
    let url = url(server.address(), "");
    let backend = open(&url);
    let mut released = claim("a");
    released.ttl = Duration::from_secs(2);
    let before = acquires(&backend, &mut released).await.token;
    backend.release(&released).await.unwrap();
    server.restart(Data::Kept).await.unwrap();
    let outlives = "SELECT count(*) FROM fencelock.lock_claims WHERE expires_at > now() + '2 seconds'";
    assert_eq!(sql(&server, outlives).await, "0");
    assert!(soon(client(&url).lock("a").acquire()).await.unwrap().token() > before);
}

pub(crate) async fn tokens_increase_after_promotion_of_a_lagging_standby() {
    let primary = start(&[]).await;
    let holder = open(&url(primary.address(), ""));
    acquires(&holder, &mut claim("replicated")).await;
    let (standby, replication) = start_standby(&primary).await;
    let backend = open(&format!("postgres://postgres@{},{}/postgres", standby.address(), primary.address()));
    replication.black_hole();
    let before = acquires(&backend, &mut claim("lost")).await.token;

    primary.kill().unwrap();
    let error = backend.try_acquire(&claim("lost")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    sql(&standby, "SELECT pg_promote()").await;
    assert!(is_held(&backend, "replicated").await);
    assert!(acquires(&backend, &mut claim("lost")).await.token > before);
}

/// The server reports such a commit as a success, with a warning that `client_min_messages` could hide.
pub(crate) async fn a_grant_that_no_standby_confirmed_is_not_returned() {
    let primary = start(&["--synchronous-standby-names=standby", "--synchronous-commit=local"]).await;
    let (_standby, replication) = start_standby(&primary).await;
    acquires(&open(&url(primary.address(), "")), &mut claim("first")).await;
    replication.black_hole();
    let backend = open(&url(primary.address(), "?options=-c%20client_min_messages%3Derror"));
    let mut claim = claim("a");
    for _ in 0..2 {
        let cancel = "SELECT bool_or(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        let (result, ()) = tokio::join!(backend.try_acquire(&claim), until(&primary, cancel));
        let error = result.unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && !error.had_no_effect(), "{error}");
        until(&primary, "SELECT count(*) = 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'").await;
    }
    replication.heal();
    acquires(&backend, &mut claim).await;
}
