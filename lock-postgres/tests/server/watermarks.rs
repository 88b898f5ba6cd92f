//! The creation and the durability of watermarks.
use futures_util::future::join_all;
use lock_core::{Backend, ErrorKind};
use lock_lab::Data;
use lock_postgres::PostgresBackend;

use crate::support::{claim, open, session, split_schema, sql, start, try_lock, url};

pub(crate) async fn an_older_schema_gains_watermarks_on_first_use_or_from_an_administrator() {
    let server = start(&[]).await;
    let name = claim("a").name;
    sql(&server, "CREATE USER app PASSWORD 'word'").await;
    let create_older_schema = async |url: &str| {
        let (older, addition) = split_schema(url, "-- Watermarks");
        sql(&server, &older).await;
        addition
    };

    let app = format!("postgres://app:word@{}/postgres", server.address());
    let addition = create_older_schema(&app).await;
    try_lock(&app).await.unwrap();
    let backend = open(&app);
    assert_eq!(backend.raise_watermark(&name, 0).await.unwrap(), 0);
    backend.clear_watermark(&name).await.unwrap();
    let error = backend.raise_watermark(&name, 7).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("`-- Watermarks`"), "{error}");
    sql(&server, &addition).await;
    assert_eq!(backend.raise_watermark(&name, 7).await.unwrap(), 7);

    let owner = url(server.address(), "?schema=other&options=-c%20default_transaction_isolation%3Dserializable");
    create_older_schema(&owner).await;
    let raise = async |to| open(&owner).raise_watermark(&name, to).await.unwrap();
    join_all((1..=8).map(raise)).await;
    assert_eq!(raise(0).await, 8);
}

pub(crate) async fn a_crash_keeps_a_watermark_despite_asynchronous_commit() {
    let server = start(&["--synchronous-commit=off", "--wal-writer-delay=10s"]).await;
    let name = claim("a").name;
    open(&url(server.address(), "")).raise_watermark(&name, 7).await.unwrap();
    server.restart(Data::Kept).await.unwrap();
    assert_eq!(open(&url(server.address(), "")).raise_watermark(&name, 0).await.unwrap(), 7);
}

/// Returns a backend whose further calls for watermarks are batched.
async fn batching(url: &str) -> PostgresBackend {
    let backend = open(url);
    for _ in 0..8 {
        assert_eq!(backend.raise_watermark(&claim("unused").name, 0).await.unwrap(), 0);
    }
    backend
}

pub(crate) async fn batches_create_the_schema_and_survive_conflicts_and_a_crash() {
    let server = start(&["--synchronous-commit=off", "--wal-writer-delay=10s"]).await;
    let url = url(server.address(), "?options=-c%20default_transaction_isolation%3Dserializable");
    let names = Vec::from_iter((0..50).map(|number| claim(&number.to_string()).name));
    let raise_all = async |backend: &PostgresBackend, to| {
        join_all(names.iter().map(async |name| backend.raise_watermark(name, to).await.unwrap())).await
    };
    let backends = join_all([(); 4].map(|()| batching(&url))).await;
    for to in 1..=10 {
        let raised = join_all(backends.iter().map(|backend| raise_all(backend, to))).await;
        assert_eq!(raised.concat(), [to; 200]);
    }

    // An idle client sends a batch as soon as it has one call. So the reads go first, and wait for a table lock until
    // all raises are queued behind them.
    let blocker = session(&server, "BEGIN; LOCK TABLE fencelock.lock_watermarks").await;
    let unblock = async { blocker.batch_execute("COMMIT").await.unwrap() };
    let backend = &backends[0];
    let (read, lower, higher, ()) =
        tokio::join!(raise_all(backend, 0), raise_all(backend, 5), raise_all(backend, 11), unblock);
    assert_eq!(read, [10; 50]);
    assert_eq!([lower, higher].concat(), [11; 100]);
    // The raises to 11 have been the last commit.
    let transactions = sql(&server, "SELECT count(DISTINCT xmin::text) FROM fencelock.lock_watermarks").await;
    assert_eq!(transactions, "1");
    server.restart(Data::Kept).await.unwrap();
    assert_eq!(raise_all(&batching(&url).await, 0).await, [11; 50]);
}
