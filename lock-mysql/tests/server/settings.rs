use futures_util::future::join_all;
use lock_core::{Backend, Level};
use lock_lab::{Data, Server, is_refused, mysql};

use crate::support::{Database, claim, extends, hold, problems};

pub(crate) async fn the_end_of_daylight_saving_time_moves_no_deadline() {
    // At this time, 03:00 becomes 02:00 in that zone.
    const END: u64 = 1_824_944_400;
    let server = Server::start(|port| mysql(port).with_env("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")).await.unwrap();
    let database = Database { server };
    database.sql("CREATE USER app IDENTIFIED BY 's3cret'; GRANT ALL ON shop.* TO app").await;
    assert_eq!(database.sql(&format!("SELECT FROM_UNIXTIME({END} - 60) = FROM_UNIXTIME({END} + 3540)")).await, "1");
    for start in [END - 3660, END - 60, END + 3540] {
        let held = hold(&database.at(start).await, "a").await;
        assert_eq!(held.token.unwrap().as_u64(), start * 1_000_000);
        is_refused(&database.at(start + 300).await, &mut claim("a")).await;
        hold(&database.at(start + 301).await, "a").await;
    }
}

pub(crate) async fn a_crash_keeps_every_grant_whatever_the_session_defaults() {
    let database = Database::start(&["--autocommit=0", "--default-storage-engine=MEMORY"]).await;
    let mode = if database.is_mariadb().await { "ORACLE,EMPTY_STRING_IS_NULL" } else { "ANSI" };
    let session =
        "SET NAMES latin1, sql_select_limit = 0, sql_safe_updates = 1, max_join_size = 1, completion_type = 1";
    database.sql(&format!("SET GLOBAL sql_mode = '{mode}', GLOBAL init_connect = '{session}'")).await;
    database.sql("SET GLOBAL TRANSACTION ISOLATION LEVEL SERIALIZABLE").await;
    let app = database.app("");
    assert_eq!(problems(&app).await, []);
    let names = ["a", "A", "á", "a ", "a\\", "a';--", "a%", "😀", "😁"];
    let held = join_all(names.map(|name| hold(&app, name))).await;
    assert_eq!(app.list("a", None).await.unwrap().items.len(), 5);
    database.server.restart(Data::Kept).await.unwrap();
    for held in held {
        is_refused(&app, &mut claim(held.name.as_str())).await;
        extends(&app, &held).await;
    }
}

pub(crate) async fn preflight_reports_what_can_lose_a_grant() {
    let database = Database::start(&["--log-bin=log", "--sync-binlog=1"]).await;
    let semi_sync = &database.semi_sync().await;
    let enable_semi_sync = &format!("SET GLOBAL {semi_sync}_timeout = 1, GLOBAL {semi_sync}_enabled = 1");
    for (change, expected) in [
        ("SET GLOBAL innodb_flush_log_at_trx_commit = 0", Some((Level::Refused, "durability"))),
        ("SET GLOBAL innodb_flush_log_at_trx_commit = 2", Some((Level::Warning, "durability"))),
        ("SET GLOBAL innodb_flush_log_at_trx_commit = 1", None),
        ("SET GLOBAL sync_binlog = 0", Some((Level::Warning, "durability"))),
        ("SET GLOBAL sync_binlog = 1; ALTER TABLE fencelock_records ENGINE = MyISAM", Some((Level::Refused, "table"))),
        ("ALTER TABLE fencelock_records ENGINE = InnoDB", None),
        (enable_semi_sync, Some((Level::Warning, "replication"))),
    ] {
        database.sql(change).await;
        assert_eq!(problems(&database.app("")).await, Vec::from_iter(expected), "{change}");
    }
}
