use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use lock_core::{Backend, ErrorKind, LockClient, Timeouts, Watching};
use lock_lab::{Data, Direction, Flow, Relay, soon};
use lock_mysql::TableStore;
use lock_record::{Kind, Store};
use sqlx::{Connection, Executor, MySqlConnection};
use tokio::time::{sleep, timeout};

use crate::support::{Database, assert_fails, backend, claim, config, extends, hold};

const SESSIONS: &str = "SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'app'";
const SESSION_ID: &str = "SELECT id FROM information_schema.processlist WHERE user = 'app'";

pub(crate) async fn waiters_and_cancelled_calls_leave_a_holder_its_only_connection() {
    let database = Database::start(&[]).await;
    database.sql("ALTER USER app WITH MAX_USER_CONNECTIONS 1").await;
    let app = database.app("");
    let held = hold(&app, "a").await;
    let session = database.sql(SESSION_ID).await;
    assert_fails(database.app("").try_acquire(&claim("a")).await, ErrorKind::Unavailable, "max_user_connections");
    let waiter = async |_| {
        assert!(app.inspect(&held.name).now_or_never().is_none_or(|result| result.is_ok()));
        app.watch(&claim("a"), Watching::Turn).await;
        assert_eq!(app.inspect(&held.name).await.unwrap(), None);
    };
    let holder = async {
        for _ in 0..20 {
            extends(&app, &held).await;
            sleep(Duration::from_millis(20)).await;
        }
        app.release(&held).await.unwrap();
    };
    tokio::join!(soon(join_all((0..200).map(waiter))), holder);
    assert_eq!(database.sql(SESSION_ID).await, session);
}

pub(crate) async fn extra_connections_are_closed_and_a_killed_one_is_replaced() {
    let database = Database::start(&[]).await;
    let relay = Relay::to(database.server.address()).await.unwrap();
    relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(30)));
    let app = backend(&format!("mysql://app:s3cret@{}/shop", relay.address()));
    let held = join_all((0..100).map(async |index| hold(&app, &index.to_string()).await)).await;
    assert!((2..=8).contains(&database.sql(SESSIONS).await.parse().unwrap()));
    database.wait_for(SESSIONS, "1").await;
    app.close().await;
    database.wait_for(SESSIONS, "0").await;
    assert_eq!(database.sql("SHOW GLOBAL STATUS LIKE 'Aborted_clients'").await, "Aborted_clients\t0");

    let app = database.app("");
    extends(&app, &held[0]).await;
    database.sql(&format!("KILL {}", database.sql(SESSION_ID).await)).await;
    extends(&app, &held[0]).await;
}

pub(crate) async fn a_row_that_a_transaction_blocks_fails_only_its_own_lock() {
    let database = Database::start(&[]).await;
    let app = database.app("");
    let held = join_all((0..20).map(async |index| hold(&app, &index.to_string()).await)).await;
    let mut operator = MySqlConnection::connect(&database.url("root")).await.unwrap();
    operator.execute("BEGIN; DELETE FROM fencelock_records WHERE kind = 'lock' AND name = '3'").await.unwrap();
    let mut results = join_all(held.iter().map(|claim| app.release(claim))).await;
    assert_fails(results.remove(3), ErrorKind::Unavailable, "error 1205");
    assert!(results.iter().all(|result| matches!(result, Ok(lock_core::Release::Released))), "{results:?}");
    assert_eq!(app.list("", None).await.unwrap().items.len(), 1);
}

pub(crate) async fn commits_that_wait_for_a_replica_do_not_use_up_the_connections() {
    let database = Database::start(&["--log-bin=log"]).await;
    let semi_sync = database.semi_sync().await;
    let app = database.app("");
    let held = hold(&app, "a").await;
    database.sql(&format!("SET GLOBAL {semi_sync}_timeout = 600000, GLOBAL {semi_sync}_enabled = 1")).await;
    let mut timeouts = Timeouts::default();
    timeouts.op_timeout = Duration::from_millis(200);
    app.set_timeouts(timeouts);
    for index in 0..30 {
        assert_fails(app.try_acquire(&claim(&index.to_string())).await, ErrorKind::Unavailable, "no response");
    }
    assert!(database.sql(SESSIONS).await.parse::<u32>().unwrap() <= 10);

    app.set_timeouts(Timeouts::default());
    database.sql(&format!("SET GLOBAL {semi_sync}_enabled = 0")).await;
    database.wait_for(&format!("{SESSIONS} AND command <> 'Sleep'"), "0").await;
    extends(&app, &held).await;
}

/// An observer never writes, so its reads have to show that the server is not stuck.
pub(crate) async fn reads_that_the_network_lost_do_not_delay_later_connections() {
    let database = Database::start(&[]).await;
    let held = hold(&database.app(""), "a").await;
    let relay = Relay::to(database.server.address()).await.unwrap();
    let app = backend(&format!("mysql://app:s3cret@{}/shop", relay.address()));
    let mut timeouts = Timeouts::default();
    timeouts.op_timeout = Duration::from_secs(2);
    app.set_timeouts(timeouts);
    // Each round abandons a connection. The backoff would exceed the length of a round from the fifth one on.
    for _ in 0..9 {
        assert!(app.inspect(&held.name).await.unwrap().is_some());
        relay.forget();
    }
}

pub(crate) async fn a_delayed_write_does_not_restore_a_released_grant() {
    let database = Database::start(&[]).await;
    let app = database.app("");
    let held = hold(&app, "a").await;
    let relay = Relay::to(database.server.address()).await.unwrap();
    let store = TableStore::from(config(&format!("mysql://root@{}/shop", relay.address())).unwrap());
    let key = Kind::Lock.key(&held.name);
    let stored = store.read(&key).await.unwrap().stored.unwrap();
    relay.black_hole();
    let mut write = store.write(&key, Some(&stored.version), stored.record.as_ref().unwrap());
    assert!(timeout(Duration::from_millis(50), &mut write).await.is_err());
    app.release(&held).await.unwrap();
    relay.heal();
    assert!(write.await.unwrap().is_none());
    assert_eq!(app.inspect(&held.name).await.unwrap(), None);
}

pub(crate) async fn five_thousand_locks_survive_a_crash_with_default_settings() {
    let database = Database::start(&[]).await;
    let locks = LockClient::new(database.app(""));
    let guards = join_all((0..5000).map(async |index| locks.lock(format!("a/{index}")).acquire().await.unwrap())).await;
    database.server.restart(Data::Kept).await.unwrap();
    sleep(Duration::from_secs(35)).await;
    assert_eq!(database.app("").list("", None).await.unwrap().items.len(), 5000);
    for guard in guards {
        assert_eq!(guard.release().await.unwrap(), lock_core::Release::Released);
    }
}
