//! The PostgreSQL backend beside plain SQL, on one server in one run: `cargo bench -p lock-lab --bench postgres`.
//!
//! Set `TMPDIR` to a directory on a disk. Otherwise the server may keep its files in memory, where commits are free.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod cycles;
mod entry;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use lock_core::{LockClient, LockGuard};
use lock_lab::{Server, pgbouncer, postgres};
use lock_postgres::{PostgresBackend, PostgresConfig};
use tokio::net::TcpStream;
use tokio::runtime::{Handle, Runtime};
use tokio::time::{Instant, sleep};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls};

use crate::cycles::{Contestant, Sides, compare, hand_over, heads_of};

const TURNS: (usize, Duration) = (21, Duration::from_millis(200));
const HOLDS: [(Duration, usize); 1] = [(Duration::from_millis(77), 100)];

const INSERT: &str = "INSERT INTO plain VALUES ($1, 'owner', now() + '20 seconds')";
const DELETE: &str = "DELETE FROM plain WHERE name = $1 AND owner = 'owner'";

const NAMES_PER_ROUND: usize = 100_000;

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let only = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let runs = |part: &str| only.as_ref().is_none_or(|only| only == part);
    Runtime::new().unwrap().block_on(async {
        if runs("uncontended") {
            uncontended(&Server::start(postgres).await.unwrap()).await;
        }
        if runs("hand-off") {
            hand_overs(Server::start(postgres).await.unwrap().address()).await;
        }
        if runs("snapshot") {
            old_snapshot(Server::start(postgres).await.unwrap().address()).await;
        }
        if runs("size") {
            let server = Server::start(|port| postgres(port).with_args(["-c", "autovacuum_naptime=1"])).await.unwrap();
            table_size(server.address()).await;
        }
    });
}

async fn connect(address: SocketAddr) -> Client {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (client, connection) = tokio_postgres::Config::new().user("postgres").connect_raw(stream, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

fn open(address: SocketAddr) -> PostgresBackend {
    let servers = [(address.ip().to_string(), address.port())];
    PostgresBackend::new(PostgresConfig::new(servers, "postgres").with_user("postgres"))
}

/// Every contestant has one connection. On it, the plain statements of concurrent tasks are pipelined.
async fn uncontended(server: &Server) {
    let address = server.address();
    let socket = format!("postgres://postgres@?host={}&port={}", server.directory().display(), address.port());
    let socket = PostgresBackend::new(PostgresConfig::from_url(&socket.parse().unwrap()).unwrap());
    let client = Arc::new(connect(address).await);
    client.batch_execute("CREATE TABLE plain (name text PRIMARY KEY, owner text, expires timestamptz)").await.unwrap();
    let statements = Arc::new([client.prepare(INSERT).await.unwrap(), client.prepare(DELETE).await.unwrap()]);
    let shared = Arc::clone(&client);
    let contestants = [
        Contestant::new("INSERT and DELETE, prepared", move |name| {
            let (client, statements) = (Arc::clone(&client), Arc::clone(&statements));
            async move {
                for statement in statements.iter() {
                    assert_eq!(client.execute(statement, &[&&*name]).await.unwrap(), 1);
                }
            }
        }),
        Contestant::new("INSERT and DELETE, unnamed", move |name| {
            let client = Arc::clone(&shared);
            async move {
                for statement in [INSERT, DELETE] {
                    assert_eq!(client.execute_typed(statement, &[(&&*name, Type::TEXT)]).await.unwrap(), 1);
                }
            }
        }),
        Contestant::of_client("on_runtime", LockClient::builder(open(address)).on_runtime(Handle::current()).build()),
        Contestant::of_client("default client", LockClient::new(open(address))),
        Contestant::of_client("default client, unnamed over a Unix socket", LockClient::new(socket)),
    ];
    compare(&contestants, 0, TURNS).await;
}

async fn hand_overs(address: SocketAddr) {
    let pooler = Server::start(|port| pgbouncer(port, address)).await.unwrap();
    let sides = |name, address| {
        let clients = [0, 1].map(|_| LockClient::new(open(address)));
        Sides {
            name,
            take: async move |side: usize| clients[side].lock("a").acquire().await.unwrap(),
            give: async |guard: LockGuard| _ = guard.release().await.unwrap(),
        }
    };
    hand_over(&[&sides("direct", address), &sides("through PgBouncer", pooler.address())], HOLDS).await;
}

/// Prints the mean time of a cycle on one name, as the cycles under one snapshot accumulate.
async fn old_snapshot(address: SocketAddr) {
    let lock = LockClient::new(open(address)).lock("a");
    let mean_of = async |cycles: u32| {
        let started = Instant::now();
        for _ in 0..cycles {
            lock.acquire().await.unwrap().release().await.unwrap();
        }
        started.elapsed() / cycles
    };
    mean_of(1000).await;
    let usual = mean_of(1000).await;
    println!("\n{}", heads_of("cycles under a snapshot", ["time of a cycle".to_owned()]));
    println!("| none | {usual:.2?} |");
    let report = connect(address).await;
    report.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT").await.unwrap();
    for round in 1..=4 {
        mean_of(9000).await;
        let time = mean_of(1000).await;
        println!("| {} | {time:.2?} ({:.1}) |", round * 10_000, time.div_duration_f64(usual));
    }
}

/// Prints the size of the tables and their indexes as 16 tasks use distinct names. Every tenth lock is abandoned.
async fn table_size(address: SocketAddr) {
    let admin = connect(address).await;
    let backend = &open(address);
    let size = "SELECT (pg_total_relation_size('fencelock.lock_claims') + \
                pg_total_relation_size('fencelock.lock_stripes')) / 1024, (SELECT count(*) FROM fencelock.lock_claims)";
    println!("\n{}", heads_of("distinct names", ["largest size in KiB", "most rows"].map(str::to_owned)));
    for round in 0..6 {
        let cycles = stream::iter(0..NAMES_PER_ROUND).for_each_concurrent(16, async |number| {
            let name = format!("{:016x}", fastrand::u64(..)).parse().unwrap();
            let mut claim = lock_core::Claim::new(name, Duration::from_secs(1));
            lock_lab::acquires(backend, &mut claim).await;
            if number % 10 != 0 {
                lock_core::Backend::release(backend, &claim).await.unwrap();
            }
        });
        let mut peak = [0_i64; 2];
        let sampling = async {
            loop {
                sleep(Duration::from_millis(500)).await;
                let row = admin.query_one(size, &[]).await.unwrap();
                peak = [0, 1].map(|column| peak[column].max(row.get(column)));
            }
        };
        tokio::select! {
            () = cycles => {}
            () = sampling => {}
        }
        println!("| {} | {} | {} |", (round + 1) * NAMES_PER_ROUND, peak[0], peak[1]);
    }
}
