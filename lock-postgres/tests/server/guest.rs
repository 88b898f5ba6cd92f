//! The database belongs to an application.
use std::time::Duration;

use lock_core::{Backend, Error, ErrorKind, Level, Release};
use lock_lab::{Server, acquires, soon};
use tokio::time::timeout;

use crate::support::{assert_finds, claim, config, open, split_schema, sql, start, try_lock, until, url};

async fn assert_no_tables(server: &Server) {
    assert_eq!(sql(server, "SELECT count(*) FROM pg_tables WHERE tablename LIKE 'lock%'").await, "0");
}

fn assert_denied(result: Result<impl std::fmt::Debug, Error>, reason: &str) {
    let error = result.unwrap_err();
    let message = error.to_string();
    assert!(error.kind() == ErrorKind::Denied && message.contains(reason), "{error}");
    assert!(message.contains("`lockctl schema`"), "{error}");
}

pub(crate) async fn only_an_acquire_or_a_watermark_creates_the_schema() {
    let server = start(&[]).await;
    let backend = open(&url(server.address(), ""));
    let name = claim("a").name;
    assert!(backend.list("", None).await.unwrap().items.is_empty() && backend.inspect(&name).await.unwrap().is_none());
    assert!(backend.list_watermarks(None).await.unwrap().items.is_empty());
    assert_eq!(backend.raise_watermark(&name, 0).await.unwrap(), 0);
    backend.clear_watermark(&name).await.unwrap();
    assert_eq!(backend.force_release(&name, None).await.unwrap(), Release::NotHeld);
    assert!(timeout(Duration::from_millis(500), backend.watch_holder(&name, None)).await.is_err());
    assert_no_tables(&server).await;

    assert_finds(&url(server.address(), ""), "schema", Level::Good, "created the tables lock_claims").await;
    acquires(&backend, &mut claim("a")).await;
    soon(backend.watch_holder(&name, None)).await;
}

pub(crate) async fn no_table_is_created_in_a_publication() {
    let server = start(&[]).await;
    let url = url(server.address(), "");
    let name = claim("a").name;
    sql(&server, "CREATE USER app; CREATE SCHEMA fencelock; CREATE PUBLICATION unrelated").await;
    let mut scopes = vec!["ALL TABLES"];
    if sql(&server, "SELECT current_setting('server_version_num')::int >= 150000").await == "t" {
        scopes.push("TABLES IN SCHEMA fencelock");
    }
    for scope in scopes {
        sql(&server, &format!("DROP PUBLICATION IF EXISTS copy; CREATE PUBLICATION copy FOR {scope}")).await;
        assert_finds(&url, "rights", Level::Refused, "the publication \"copy\"").await;
        assert_denied(try_lock(&url).await, "each subscriber");
        assert_denied(open(&url).raise_watermark(&name, 7).await, "each subscriber");
        assert_no_tables(&server).await;
    }

    let (locks, watermarks) = split_schema(&url, "-- Watermarks");
    sql(&server, &locks).await;
    try_lock(&url).await.unwrap();
    assert_denied(open(&url).raise_watermark(&name, 7).await, "each subscriber");
    sql(&server, &watermarks).await;
    assert_eq!(open(&url).raise_watermark(&name, 7).await.unwrap(), 7);
}

/// A row that a client inserts there conflicts with the one that the publisher sends later.
pub(crate) async fn no_lock_is_acquired_in_the_tables_of_a_subscription() {
    let (publisher, subscriber) = tokio::join!(start(&["--wal-level=logical"]), start(&[]));
    let app = format!("postgres://app:word@{}/postgres", subscriber.address());
    for server in [&publisher, &subscriber] {
        sql(server, &format!("CREATE USER app PASSWORD 'word'; {}", config(&app).schema_sql(None))).await;
    }
    sql(&publisher, "CREATE PUBLICATION copy FOR ALL TABLES").await;
    let source = url(publisher.address(), "");
    sql(&subscriber, &format!("CREATE SUBSCRIPTION copy CONNECTION '{source}' PUBLICATION copy")).await;
    assert_finds(&app, "rights", Level::Refused, "belong to a subscription").await;
    assert_eq!(sql(&subscriber, "SELECT count(*) FROM fencelock.lock_stripes").await, "0");
    acquires(&open(&source), &mut claim("a")).await;
    until(&subscriber, "SELECT count(*) = 1 FROM fencelock.lock_claims").await;

    sql(&subscriber, "ALTER SUBSCRIPTION copy DISABLE").await;
    try_lock(&app).await.unwrap();
}

pub(crate) async fn an_option_forbids_creation() {
    let server = start(&[]).await;
    let url = url(server.address(), "?create_schema=false");
    let backend = open(&url);
    assert_denied(backend.try_acquire(&claim("a")).await, "create_schema=false");
    assert_denied(backend.raise_watermark(&claim("a").name, 7).await, "create_schema=false");
    assert_eq!(sql(&server, "SELECT to_regnamespace('fencelock')").await, "");

    sql(&server, &config(&url).schema_sql(None)).await;
    acquires(&backend, &mut claim("a")).await;
}
