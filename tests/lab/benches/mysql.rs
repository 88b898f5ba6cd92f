//! The MySQL backend beside a plain durable INSERT and DELETE, on one server in one run:
//! `cargo bench -p lock-lab --bench mysql`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod cycles;
mod entry;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::internal::lock;
use lock_core::{LockClient, LockGuard, OwnerId};
use lock_lab::{Server, mysql, mysql_query};
use lock_mysql::{MySqlBackend, MySqlConfig};
use sqlx::{Connection, MySqlConnection, query};
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::cycles::{Contestant, Sides, compare, hand_over};

const TURNS: (usize, Duration) = (7, Duration::from_millis(700));

/// Each group commit waits 1 ms, like one on a network disk. A server ignores the other's `loose` options.
const SLOW_COMMITS: &str = "--log-bin=log --sync-binlog=1 --loose-binlog-group-commit-sync-delay=1000 \
                            --loose-binlog-commit-wait-usec=1000 --loose-binlog-commit-wait-count=1000";

fn main() {
    entry::run(|| {
        for settings in ["", SLOW_COMMITS] {
            Runtime::new().unwrap().block_on(benchmark(settings));
        }
    });
}

async fn benchmark(settings: &str) {
    let server = Server::start(|port| mysql(port).with_args(settings.split_whitespace())).await.unwrap();
    let setup = "CREATE TABLE plain (name VARBINARY(512) PRIMARY KEY, owner VARBINARY(32)); SELECT VERSION()";
    println!("\n{} {settings}", mysql_query(server.address(), setup).await.unwrap());
    let url = format!("mysql://root@{}/shop?ssl-mode=DISABLED", server.address());
    let client = || LockClient::new(MySqlBackend::new(MySqlConfig::from_url(&url.parse().unwrap()).unwrap()));
    let contestants = [
        plain("INSERT and DELETE, 4 connections", &url, 4).await,
        plain("INSERT and DELETE, 16 connections", &url, 16).await,
        Contestant::of_client("default client", client()),
    ];
    compare(&contestants, 0, TURNS).await;

    let clients = [client(), client()];
    let take = async |side: usize| {
        // The release must not be in step with the waiter's polls.
        sleep(Duration::from_millis(fastrand::u64(..50))).await;
        clients[side].lock("a").acquire().await.unwrap()
    };
    let give = async |guard: LockGuard| _ = guard.release().await.unwrap();
    hand_over(&[&Sides { name: "default client", take, give }], [(Duration::from_millis(300), 100)]).await;
}

/// Uses prepared statements. sqlx's own pool would add a ping to each cycle.
async fn plain(name: &'static str, url: &str, connections: usize) -> Contestant {
    let idle = try_join_all((0..connections).map(|_| MySqlConnection::connect(url))).await.unwrap();
    let pool = Arc::new((Semaphore::new(connections), std::sync::Mutex::new(idle)));
    Contestant::new(name, move |name| {
        let pool = Arc::clone(&pool);
        async move {
            let _permit = pool.0.acquire().await;
            let mut connection = lock(&pool.1).pop().unwrap();
            let owner = OwnerId::random().to_string();
            for sql in ["INSERT INTO plain VALUES (?, ?)", "DELETE FROM plain WHERE name = ? AND owner = ?"] {
                assert_eq!(
                    query(sql).bind(&*name).bind(&owner).execute(&mut connection).await.unwrap().rows_affected(),
                    1
                );
            }
            lock(&pool.1).push(connection);
        }
    })
}
