//! Connections, notifications and resent requests.
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Extension, Level, LockClient, OwnerId, Release, Timeouts, Watching};
use lock_lab::{Relay, Server, acquires, is_refused, pgbouncer, soon};
use lock_postgres::PostgresBackend;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_postgres::{AsyncMessage, NoTls};

use crate::support::{PROCESSES, claim, client, config, finding, is_held, open, sql, start, try_lock, until, url};

pub(crate) async fn a_client_has_two_connections_for_any_number_of_tasks() {
    let server = start(&[]).await;
    for (options, expected) in [("", 2), ("?notify=false", 1)] {
        let locks = client(&url(server.address(), options));
        let mut holders = JoinSet::new();
        for number in 0..256 {
            holders.spawn(locks.lock(number.to_string()).acquire());
        }
        let guards = holders.join_all().await;
        until(&server, &format!("SELECT ({PROCESSES}) = {expected}")).await;
        locks.lock("0").force_release(None).await.unwrap();
        soon(guards.iter().flatten().find(|guard| guard.name().as_str() == "0").unwrap().lost()).await;
        locks.close(Duration::from_secs(30)).await;
        until(&server, &format!("SELECT ({PROCESSES}) = 0")).await;
    }
}

pub(crate) async fn an_operation_is_one_statement() {
    let server = start(&["--log-statement=all", "--default-transaction-isolation=serializable"]).await;
    let backend = open(&url(server.address(), ""));
    acquires(&backend, &mut claim("first")).await;
    let before = server.output().unwrap().len();
    let mut claim = claim("a");
    acquires(&backend, &mut claim).await;
    backend.extend(&claim).await.unwrap();
    backend.release(&claim).await.unwrap();
    let log = server.output().unwrap().split_off(before);
    // On a busy machine, a statement may be resent over a new connection, which has its own first statement.
    let connections = log.matches("transaction_read_only").count();
    assert!((3..=3 + 2 * connections).contains(&log.matches("LOG:").count()), "{log}");
}

/// A pooler could hand a prepared statement to another client, or lose it.
pub(crate) async fn statements_are_prepared_only_without_a_proxy() {
    let server = start(&["--log-statement=all"]).await;
    let relay = Relay::to(server.address()).await.unwrap();
    for (address, is_prepared) in [(server.address(), true), (relay.address(), false)] {
        let before = server.output().unwrap().len();
        try_lock(&url(address, "")).await.unwrap();
        let log = server.output().unwrap().split_off(before);
        let calls = Vec::from_iter(log.lines().filter(|line| line.contains("*/ CALL ")));
        assert!(!calls.is_empty() && calls.iter().all(|call| call.contains("<unnamed>") != is_prepared), "{log}");
    }
}

pub(crate) async fn a_listener_leaves_the_last_connections_to_requests() {
    let server = start(&[]).await;
    sql(&server, "CREATE USER app PASSWORD 'word' CONNECTION LIMIT 1; CREATE SCHEMA fencelock AUTHORIZATION app").await;
    let backend = open(&format!("postgres://app:word@{}/postgres", server.address()));
    let mut holder = claim("a");
    let mut waiter = claim("a");
    waiter.may_queue = true;
    acquires(&backend, &mut holder).await;
    is_refused(&backend, &mut waiter).await;
    let release = async {
        lock_matrix::until(async || server.output().unwrap().contains("too many connections")).await;
        sql(&server, "ALTER ROLE app CONNECTION LIMIT 10").await;
        // Longer than the backoff after other failures.
        sleep(Duration::from_millis(2500)).await;
        assert_eq!(sql(&server, &format!("{PROCESSES} AND query LIKE '%LISTEN%'")).await, "0");
        backend.release(&holder).await.unwrap();
    };
    soon(async { tokio::join!(backend.watch(&waiter, Watching::Turn), release) }).await;
    acquires(&backend, &mut waiter).await;
}

pub(crate) async fn a_listener_gives_its_connection_up_for_requests() {
    let server = start(&[]).await;
    sql(&server, "CREATE USER app PASSWORD 'word'; CREATE SCHEMA fencelock AUTHORIZATION app").await;
    let lock = client(&format!("postgres://app:word@{}/postgres", server.address())).lock("a");
    let _guard = lock.acquire().await.unwrap();
    until(&server, &format!("SELECT ({PROCESSES} AND query LIKE '%; LISTEN fencelock') = 1")).await;
    sql(&server, "ALTER ROLE app CONNECTION LIMIT 1").await;
    let requests = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app' AND query !~ 'LISTEN'";
    sql(&server, requests).await;
    until(&server, &format!("SELECT ({PROCESSES} AND query LIKE '%LISTEN%') = 0")).await;
    soon(async { while lock.inspect().await.is_err() {} }).await;
    assert!(lock.inspect().await.unwrap().is_some());
}

pub(crate) async fn a_release_notifies_only_the_next_waiter() {
    let server = start(&[]).await;
    let stream = TcpStream::connect(server.address()).await.unwrap();
    let connected = tokio_postgres::Config::new().user("postgres").connect_raw(stream, NoTls).await;
    let (listener, mut connection) = connected.unwrap();
    let (sender, mut payloads) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(Ok(AsyncMessage::Notification(it))) = poll_fn(|cx| connection.poll_message(cx)).await {
            sender.send(it.payload().to_owned()).unwrap();
        }
    });
    listener.batch_execute("LISTEN fencelock").await.unwrap();
    try_lock(&url(server.address(), "")).await.unwrap();

    let backend = Arc::new(open(&url(server.address(), "")));
    let mut holder = claim("a");
    let mut first = claim("a");
    let mut second = claim("a");
    acquires(&backend, &mut holder).await;
    let mut watches = JoinSet::new();
    for waiter in [&mut first, &mut second] {
        waiter.may_queue = true;
        is_refused(&backend, waiter).await;
        let backend = Arc::clone(&backend);
        let waiter = waiter.clone();
        watches.spawn(async move { backend.watch(&waiter, Watching::Turn).await });
    }
    until(&server, "SELECT count(*) = 2 FROM fencelock.lock_claims WHERE is_watched").await;
    backend.release(&holder).await.unwrap();
    soon(watches.join_next()).await;
    listener.batch_execute("NOTIFY fencelock, 'end'").await.unwrap();
    // 579 is the stripe of "a".
    for expected in ["579", &first.owner.to_string(), "end"] {
        assert_eq!(soon(payloads.recv()).await.unwrap(), expected);
    }
}

pub(crate) async fn without_notifications_a_waiter_polls_over_one_connection() {
    let server = start(&["--log-statement=all"]).await;
    let backend = PostgresBackend::new(config(&url(server.address(), "")).without_notifications());
    let mut holder = claim("a");
    let mut waiter = claim("a");
    acquires(&backend, &mut holder).await;
    is_refused(&backend, &mut waiter).await;
    let before = server.output().unwrap().len();
    let release = async {
        // A client that listens sends `LISTEN` within its first few statements.
        let mut log = String::new();
        while log.matches("LOG:").count() < 10 {
            sleep(Duration::from_millis(20)).await;
            log = server.output().unwrap().split_off(before);
            assert!(!log.contains("LISTEN"), "{log}");
        }
        until(&server, &format!("SELECT ({PROCESSES}) = 1")).await;
        backend.release(&holder).await.unwrap();
    };
    soon(async { tokio::join!(backend.watch(&waiter, Watching::Turn), release) }).await;
    acquires(&backend, &mut waiter).await;
}

pub(crate) async fn waiters_poll_through_pgbouncer() {
    let server = start(&[]).await;
    let pooler = Server::start(|port| pgbouncer(port, server.address())).await.unwrap();
    let url = url(pooler.address(), "");
    let notifications = finding(&url, "notifications").await;
    assert!(notifications.level == Level::Note && notifications.found.contains("pooler"), "{notifications:?}");

    let backend = open(&url);
    let mut holder = claim("a");
    let mut waiter = claim("a");
    waiter.may_queue = true;
    acquires(&backend, &mut holder).await;
    is_refused(&backend, &mut waiter).await;
    let release = async {
        // Longer than the check of the notifications.
        sleep(Duration::from_secs(2)).await;
        assert_eq!(sql(&server, "SELECT count(*) FROM fencelock.lock_claims WHERE is_watched").await, "0");
        backend.release(&holder).await.unwrap();
    };
    soon(async { tokio::join!(backend.watch(&waiter, Watching::Turn), release) }).await;
    acquires(&backend, &mut waiter).await;
}

/// PgBouncer forwards a notification to whichever client has the server connection at that moment.
pub(crate) async fn a_notification_for_another_client_does_not_stop_the_polling() {
    let server = start(&[]).await;
    let pooler = Server::start(|port| pgbouncer(port, server.address())).await.unwrap();
    let target = pooler.address();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = url(listener.local_addr().unwrap(), "?sslmode=disable");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(add_notifications(client, target));
        }
    });
    let notifications = finding(&url, "notifications").await;
    assert!(notifications.level == Level::Note && notifications.found.contains("pooler"), "{notifications:?}");
}

/// Forwards a connection, and inserts a notification on the channel `other` after each `CommandComplete`.
async fn add_notifications(mut client: TcpStream, server: SocketAddr) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let (mut requests, mut to_client) = client.split();
    let (mut responses, mut to_server) = server.split();
    let respond = async {
        loop {
            let kind = responses.read_u8().await?;
            let length = responses.read_u32().await?;
            let mut body = vec![0; length as usize - 4];
            responses.read_exact(&mut body).await?;
            let notification: &[u8] = if kind == b'C' { b"A\0\0\0\x0f\0\0\0\x01other\0\0" } else { b"" };
            to_client.write_all(&[&[kind][..], &length.to_be_bytes(), &body, notification].concat()).await?;
        }
    };
    tokio::select! {
        result = copy(&mut requests, &mut to_server) => result.map(drop),
        result = respond => result,
    }
}

pub(crate) async fn opposite_orders_in_concurrent_batches_do_not_deadlock() {
    let server = start(&[]).await;
    let mut tasks = JoinSet::new();
    for reverses in [false, true] {
        let backend = Arc::new(open(&url(server.address(), "")));
        for number in 0..600 {
            let backend = Arc::clone(&backend);
            let name = if reverses { 199 - number % 200 } else { number % 200 };
            let claim = claim(&name.to_string());
            tasks.spawn(async move { backend.try_acquire(&claim).await.unwrap() });
        }
    }
    tasks.join_all().await;
    assert_eq!(sql(&server, "SELECT count(*), count(DISTINCT name) FROM fencelock.lock_claims").await, "200|200");
}

/// Returns a client whose open connection delays all requests until the relay heals.
async fn behind_a_dead_connection(server: &Server) -> (LockClient, Relay) {
    let relay = Relay::to(server.address()).await.unwrap();
    let locks = client(&url(relay.address(), "?notify=false"));
    locks.lock("first").run(|_| async {}).await.unwrap();
    relay.forget();
    (locks, relay)
}

/// Delivers the delayed request, and waits until its connection has ended.
async fn deliver(server: &Server, relay: &Relay) {
    relay.heal();
    until(server, &format!("SELECT ({PROCESSES}) = 1")).await;
}

pub(crate) async fn a_resent_acquire_cannot_land_after_the_release() {
    let server = start(&[]).await;
    let (locks, relay) = behind_a_dead_connection(&server).await;
    let guard = locks.lock("a").try_acquire().await.unwrap().unwrap();
    guard.extend(guard.ttl()).await.unwrap();
    assert_eq!(guard.release().await.unwrap(), Release::Released);
    deliver(&server, &relay).await;
    assert!(!is_held(&open(&url(server.address(), "")), "a").await);
}

pub(crate) async fn a_resent_force_release_spares_the_next_holder() {
    let server = start(&[]).await;
    let backend = open(&url(server.address(), "?application_name=other"));
    acquires(&backend, &mut claim("a")).await;
    let (locks, relay) = behind_a_dead_connection(&server).await;
    assert_eq!(locks.lock("a").force_release(None).await.unwrap(), Release::Released);
    acquires(&backend, &mut claim("a")).await;
    deliver(&server, &relay).await;
    assert!(is_held(&backend, "a").await);
}

/// The copy of the overdue request waits for the original, which waits for a row lock.
pub(crate) async fn a_slow_request_succeeds_despite_a_short_lock_timeout() {
    let server = start(&["--lock-timeout=50ms"]).await;
    let backend = open(&url(server.address(), ""));
    let mut claim = claim("a");
    acquires(&backend, &mut claim).await;
    let (_, extended) =
        tokio::join!(sql(&server, "SELECT FROM fencelock.lock_claims FOR UPDATE; SELECT pg_sleep(1.5)"), async {
            until(&server, "SELECT count(*) = 1 FROM fencelock.lock_claims WHERE xmax::text <> '0'").await;
            backend.extend(&claim).await
        });
    assert!(matches!(extended, Ok(Extension::Extended { .. })), "{extended:?}");
}

pub(crate) async fn retries_do_not_accumulate_server_processes() {
    let server = start(&[]).await;
    assert_retries_leave_no_process(&server, server.address()).await;
}

pub(crate) async fn retries_through_pgbouncer_do_not_accumulate_server_processes() {
    let server = start(&[]).await;
    let pooler = Server::start(|port| pgbouncer(port, server.address())).await.unwrap();
    assert_retries_leave_no_process(&server, pooler.address()).await;
}

/// A process that waits for a missing standby does not notice that its client has gone.
async fn assert_retries_leave_no_process(server: &Server, address: SocketAddr) {
    try_lock(&url(address, "")).await.unwrap();
    sql(server, "ALTER SYSTEM SET synchronous_standby_names = 'missing'").await;
    sql(server, "SELECT pg_reload_conf()").await;
    // Each attempt has a new backend, which is dropped without any cleanup, as if its process had been killed.
    let attempt = async |name: &str| {
        let backend = open(&url(address, ""));
        let mut timeouts = Timeouts::default();
        timeouts.op_timeout = Duration::from_secs(1);
        backend.set_timeouts(timeouts);
        backend.try_acquire(&claim(name)).await
    };
    // The setting takes effect asynchronously.
    soon(async { while attempt(&OwnerId::random().to_string()).await.is_ok() {} }).await;
    for name in ["a", "b"] {
        assert_eq!(attempt(name).await.unwrap_err().kind(), ErrorKind::Unavailable);
    }
    let blocked = "SELECT count(*) FROM pg_stat_activity WHERE wait_event IN ('SyncRep', 'advisory')";
    assert_ne!(sql(server, blocked).await, "0");
    soon(async {
        while sql(server, blocked).await != "0" {
            open(&url(address, "")).inspect(&claim("a").name).await.unwrap();
        }
    })
    .await;
}

/// With two hosts, the search for the primary has retries of its own.
pub(crate) async fn a_slow_login_is_duplicated_once_at_most() {
    let server = start(&[]).await;
    sql(&server, "CREATE ROLE app SUPERUSER LOGIN PASSWORD 's3cret'").await;
    let down = lock_lab::Port::reserve().unwrap();
    let count = async |other_host: String| {
        let relay = Relay::to(server.address()).await.unwrap();
        let options = "options=-c%20post_auth_delay%3D20";
        let backend = open(&format!("postgres://app:s3cret@{}{other_host}/postgres?{options}", relay.address()));
        let name = "a".parse().unwrap();
        let early = async {
            sleep(Duration::from_secs(3)).await;
            relay.counts().connections
        };
        let (inspected, early) = tokio::join!(backend.inspect(&name), early);
        assert_eq!(inspected.unwrap_err().kind(), ErrorKind::Unavailable);
        (early, relay.counts().connections)
    };
    let (one_host, two_hosts) = tokio::join!(count(String::new()), count(format!(",{}", down.address())));
    assert_eq!(one_host, (1, 2));
    assert_eq!(two_hosts, (1, 2));
}

pub(crate) async fn a_login_that_is_stuck_is_overtaken() {
    let server = start(&[]).await;
    let relay = Relay::to(server.address()).await.unwrap();
    let backend = open(&url(relay.address(), "?options=-c%20post_auth_delay%3D1"));
    let name = "a".parse().unwrap();
    let forget = async {
        soon(relay.until(|counts| counts.to_client.delivered > 0)).await;
        relay.forget();
    };
    let (inspected, ()) = tokio::join!(backend.inspect(&name), forget);
    assert_eq!(inspected.unwrap(), None);
}
