//! The gates of busy locks, which are named locks of the server.
use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{FencingToken, Lock, LockClient};
use lock_lab::soon;
use tokio::time::{sleep, timeout};

use crate::support::{Database, backend};

const WAITING: &str = "SELECT COUNT(*) FROM information_schema.processlist WHERE state = 'User lock'";

/// Clients that keep acquiring one lock, and check each grant.
#[derive(Default)]
struct Crowd {
    is_held: Cell<bool>,
    last_token: Cell<Option<FencingToken>>,
    grants: Cell<u32>,
}

impl Crowd {
    async fn hold(&self, lock: &Lock) -> lock_core::Result<()> {
        let guard = lock.acquire().await?;
        assert!(!self.is_held.replace(true) && self.last_token.replace(Some(guard.token())) < Some(guard.token()));
        self.grants.set(self.grants.get() + 1);
        sleep(Duration::from_millis(5)).await;
        self.is_held.set(false);
        guard.finish().await
    }

    /// Runs `work` while a client for each of `urls` acquires the lock in a loop.
    async fn during<T>(&self, urls: &[String], work: impl Future<Output = T>) -> T {
        let contend = async |url: &String| {
            let lock = LockClient::new(backend(url)).lock("a");
            loop {
                self.hold(&lock).await.unwrap();
            }
        };
        tokio::select! {
            _ = join_all(urls.iter().map(contend)) => unreachable!("the clients never stop"),
            result = work => result,
        }
    }

    async fn further_grants(&self, count: u32) {
        let target = self.grants.get() + count;
        lock_matrix::until(async || self.grants.get() >= target).await;
    }
}

fn urls(database: &Database, count: usize) -> Vec<String> {
    vec![database.url("app:s3cret"); count]
}

pub(crate) async fn the_clients_of_a_busy_lock_wait_at_its_gate_and_then_close_it() {
    let database = Database::start(&[]).await;
    Crowd::default().during(&urls(&database, 6), database.wait_for(&format!("SELECT ({WAITING}) >= 4"), "1")).await;
    database.wait_for("SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'app'", "0").await;
}

pub(crate) async fn a_busy_gate_starves_no_reader_newcomer_or_cancelling_client() {
    let database = Database::start(&[]).await;
    let crowd = Crowd::default();
    let others = async {
        database.wait_for(&format!("SELECT ({WAITING}) >= 2"), "1").await;
        for _ in 0..3 {
            soon(crowd.hold(&LockClient::new(database.app("")).lock("a"))).await.unwrap();
            let reader = soon(LockClient::new(database.app("")).lock("a").shared().acquire()).await.unwrap();
            assert!(!crowd.is_held.get());
            reader.finish().await.unwrap();
        }
        // A claim that gives up at the gate blocks neither the crowd nor its client's next claim.
        let lock = LockClient::new(database.app("")).lock("a");
        for millis in (0..20).chain(0..20) {
            if let Ok(guard) = timeout(Duration::from_millis(millis * 3), lock.acquire()).await {
                let guard = guard.unwrap();
                assert!(!crowd.is_held.get());
                guard.finish().await.unwrap();
            }
        }
        soon(crowd.hold(&lock)).await.unwrap();
        crowd.further_grants(20).await;
    };
    crowd.during(&urls(&database, 4), others).await;
}

pub(crate) async fn a_gate_that_never_opens_is_bypassed() {
    let database = Database::start(&[]).await;
    let crowd = Crowd::default();
    let block = async {
        database.wait_for(&format!("SELECT ({WAITING}) >= 2"), "1").await;
        // This session keeps the gate, as that of a paused client would.
        let gate = "CONCAT('fencelock:', LEFT(SHA2(CONCAT(DATABASE(), X'00', 'a'), 256), 48))";
        let take = format!("DO GET_LOCK({gate}, 60); DO SLEEP(600)");
        let observe = async {
            let is_stuck = "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'DO SLEEP%'";
            database.wait_for(is_stuck, "1").await;
            crowd.further_grants(30).await;
        };
        tokio::select! {
            result = lock_lab::mysql_query(database.server.address(), &take) => panic!("{result:?}"),
            () = observe => {}
        }
    };
    crowd.during(&urls(&database, 4), block).await;
}

pub(crate) async fn no_client_waits_at_a_gate_if_connections_are_scarce() {
    let limits = ["SET GLOBAL max_connections = 10", "ALTER USER app WITH MAX_USER_CONNECTIONS 100"];
    for limit in limits {
        let database = Database::start(&[]).await;
        database.sql(&format!("SET GLOBAL log_output = 'TABLE', general_log = ON; {limit}")).await;
        let crowd = Crowd::default();
        let count = |text| format!("SELECT COUNT(*) > 0 FROM mysql.general_log WHERE argument LIKE '{text}%'");
        let observe = async {
            database.wait_for(&count("SET SESSION wait_timeout"), "1").await;
            crowd.further_grants(30).await;
        };
        crowd.during(&urls(&database, 5), observe).await;
        assert_eq!(database.sql(&count("SELECT GET_LOCK")).await, "0", "{limit}");
    }
}
