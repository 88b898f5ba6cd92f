//! Requests reach the primary, and no other server.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Extension, Level};
use lock_lab::{Relay, Server, acquires, pgpool};

use crate::support::{
    PROCESSES, assert_finds, claim, client, is_held, open, set, sql, start, start_standby, try_lock, until, url,
};

/// A primary and its synchronous standby.
struct Pair {
    primary: Server,
    standby: Server,
    _replication: Relay,
    /// A URL that lists both servers.
    both: String,
}

async fn start_pair() -> Pair {
    let primary = start(&[]).await;
    try_lock(&url(primary.address(), "")).await.unwrap();
    let (standby, _replication) = start_standby(&primary).await;
    set(&primary, "synchronous_standby_names", "standby").await;
    until(&primary, "SELECT sync_state = 'sync' FROM pg_stat_replication").await;
    let both = format!("postgres://postgres@{},{}/postgres", primary.address(), standby.address());
    Pair { primary, standby, _replication, both }
}

pub(crate) async fn a_promoted_standby_is_preferred_to_the_old_primary() {
    let Pair { primary: old, standby: new, _replication, both } = start_pair().await;
    let backend = open(&both);
    let mut held = claim("a");
    acquires(&backend, &mut held).await;

    sql(&new, "SELECT pg_promote()").await;
    until(&old, "SELECT count(*) = 0 FROM pg_stat_replication").await;
    let extension = backend.extend(&held).await;
    assert!(matches!(extension, Ok(Extension::Extended { .. })), "{extension:?}");
    acquires(&open(&both), &mut claim("b")).await;
    assert!(is_held(&open(&url(new.address(), "")), "b").await);
    assert_finds(&both, "hosts", Level::Warning, "several servers accept writes").await;
    // The hosts are also compared if the test lock fails.
    let failing = format!("{both}?lock_schema=missing&create_schema=false");
    assert_finds(&failing, "hosts", Level::Warning, "several servers accept writes").await;
}

pub(crate) async fn the_listener_follows_the_requests_to_a_promoted_standby() {
    let Pair { primary: old, standby: new, _replication, both } = start_pair().await;
    let guard = client(&both).lock("a").ttl(Duration::from_secs(600)).acquire().await.unwrap();
    let is_listening = format!("SELECT ({PROCESSES} AND query LIKE '%; LISTEN fencelock') = 1");
    until(&old, &is_listening).await;
    sql(&new, "SELECT pg_promote()").await;
    guard.extend(guard.ttl()).await.unwrap();
    until(&new, &is_listening).await;
}

/// Neither server knows the other's holders.
pub(crate) async fn no_lock_is_granted_while_the_old_primary_still_commits() {
    let old = start(&[]).await;
    sql(&old, "CREATE USER app PASSWORD 'word'; CREATE SCHEMA fencelock AUTHORIZATION app").await;
    let (new, _replication) = start_standby(&old).await;
    sql(&new, "SELECT pg_promote()").await;
    let list = |first: &Server, second: &Server| {
        format!("postgres://app:word@{},{}/postgres", first.address(), second.address())
    };
    for both in [list(&old, &new), list(&new, &old)] {
        let error = try_lock(&both).await.unwrap_err();
        let cause = format!("{} still commits", old.address());
        assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains(&cause), "{error}");
        assert_finds(&both, "hosts", Level::Warning, "several servers accept writes").await;
    }
    try_lock(&list(&old, &old)).await.unwrap();
    old.kill().unwrap();
    try_lock(&list(&old, &new)).await.unwrap();
}

/// A read-only session stands in for a standby to which a pooler sends the query.
pub(crate) async fn a_read_fails_unless_it_reaches_the_primary() {
    let server = start(&[]).await;
    try_lock(&url(server.address(), "")).await.unwrap();
    let name = claim("a").name;
    let backends = ["", "?schema=missing"].map(|options| [(); 4].map(|()| open(&url(server.address(), options))));
    for backend in backends.as_flattened() {
        backend.inspect(&name).await.unwrap();
    }
    set(&server, "default_transaction_read_only", "on").await;
    for [first, second, third, fourth] in &backends {
        let errors = [
            first.raise_watermark(&name, 0).await.unwrap_err(),
            second.list_watermarks(None).await.unwrap_err(),
            third.inspect(&name).await.unwrap_err(),
            fourth.list("", None).await.unwrap_err(),
        ];
        for error in errors {
            assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("is a standby"), "{error}");
        }
    }
}

pub(crate) async fn reads_reach_the_primary_through_pgpool() {
    let primary = start(&[]).await;
    let (standby, replication) = start_standby(&primary).await;
    replication.black_hole();
    let pooler = Server::start(|port| pgpool(port, primary.address(), standby.address())).await.unwrap();
    assert_eq!(sql(&pooler, "SELECT current_setting('transaction_read_only')").await, "on");

    let url = url(pooler.address(), "");
    let backend = open(&url);
    let name = claim("a").name;
    acquires(&backend, &mut claim("a")).await;
    backend.raise_watermark(&name, 7).await.unwrap();
    assert_eq!(backend.raise_watermark(&name, 0).await.unwrap(), 7);
    assert_eq!(backend.list_watermarks(None).await.unwrap().items.len(), 1);
    assert!(backend.inspect(&name).await.unwrap().is_some());
    assert_eq!(backend.list("", None).await.unwrap().items.len(), 1);
    assert_finds(&url, "standbys", Level::Warning, "asynchronous standbys").await;
}
