use std::time::Duration;

use lock_fence::{SqlFence, TokenRow};
use lock_lab::{Server, mysql, mysql_query, soon};
use sqlx::{query_scalar, raw_sql};
use tokio::time::timeout;

use crate::locks::{reader, stale, writer};
use crate::resource;
use crate::store::Store;

pub(crate) async fn the_fence_holds_at_each_isolation_level_without_autocommit() {
    let store = Store::start("mysql").await;
    for level in ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        let defaults = format!("SET GLOBAL autocommit = 0; SET GLOBAL TRANSACTION ISOLATION LEVEL {level}");
        mysql_query(store.address(), &defaults).await.unwrap();
        let pool = resource::mysql(store.address()).await;
        let resource = store.create(level, "old").await;
        let enter = async |token| {
            SqlFence::enter(&pool, TokenRow::in_fence_table("fences", level), &*writer(token).await).await
        };
        let old = enter(1).await.unwrap();
        let mut snapshot = old.read().await.unwrap();
        let mut early = pool.begin().await.unwrap();
        raw_sql("SELECT * FROM data WHERE name = ''").execute(&mut *early).await.unwrap();

        let writing = old.write(pool.begin().await.unwrap()).await.unwrap();
        let lease = writer(2).await;
        let mut next = resource.enter(&lease);
        assert!(timeout(Duration::from_millis(200), &mut next).await.is_err(), "{level}");
        writing.commit().await.unwrap();
        let next = soon(next).await.unwrap();
        assert_eq!(stale(old.write(early).await), [1, 2], "{level}");
        assert_eq!(stale(enter(1).await), [1, 2], "{level}");
        next.write("new").await.unwrap();
        let value = query_scalar("SELECT value FROM data WHERE name = ?").bind(level).fetch_one(&mut *snapshot);
        assert_eq!(value.await.ok(), Some("old".to_owned()), "{level}");
        assert_eq!(query_scalar("SELECT @@autocommit = 0").fetch_one(&pool).await.ok(), Some(true));
    }
}

pub(crate) async fn unsuitable_tables_and_read_only_servers_are_refused() {
    let store = Store::start("mysql").await;
    let sql = async |sql: &str| mysql_query(store.address(), sql).await.unwrap();
    sql("CREATE TABLE old$1 (name VARCHAR(99) PRIMARY KEY, token BIGINT)").await;
    sql("CREATE TABLE flat LIKE fences; ALTER TABLE flat ENGINE = MyISAM").await;
    sql("CREATE TABLE small LIKE fences; ALTER TABLE small MODIFY token INT; SET GLOBAL sql_mode = ''").await;
    let pool = resource::mysql(store.address()).await;
    let row = |table, name: &str| TokenRow::in_fence_table(table, name);
    let refusal = async |row| SqlFence::enter(&pool, row, &*reader(9).await).await.unwrap_err().to_string();
    let fence = SqlFence::enter(&pool, row("old$1", "a"), &*writer(7).await).await.unwrap();
    assert!(refusal(row("old$1", "a")).await.contains("written BIGINT"));
    assert!(refusal(row("old$1", "A")).await.contains("VARBINARY"));
    assert!(refusal(row("flat", "a")).await.contains("InnoDB"));
    let clamped = SqlFence::enter(&pool, row("small", "a"), &*writer(1 << 40).await).await;
    assert!(clamped.unwrap_err().to_string().contains("BIGINT"));

    sql("ALTER TABLE old$1 ADD COLUMN written BIGINT").await;
    SqlFence::enter(&pool, row("old$1", "a"), &*reader(8).await).await.unwrap();
    sql("SET GLOBAL read_only = 1").await;
    assert!(refusal(row("old$1", "b")).await.contains("read-only"));
    assert!(fence.read().await.unwrap_err().to_string().contains("connect to the primary"));
    assert_eq!(sql("SELECT * FROM old$1").await, "a\t8\t7");
}

/// Galera and Group Replication detect conflicts only on the rows that a transaction has logged.
pub(crate) async fn a_write_logs_a_change_of_the_token_row() {
    let server = Server::start(|port| mysql(port).with_args(["--log-bin=log", "--binlog-format=ROW"])).await.unwrap();
    let sql = async |sql: &str| mysql_query(server.address(), sql).await.unwrap();
    sql("CREATE TABLE fences (name VARBINARY(512) PRIMARY KEY, token BIGINT)").await;
    let pool = resource::mysql(server.address()).await;
    let fence = SqlFence::enter_for_lock(&pool, "fences", &*writer(7).await).await.unwrap();
    sql("FLUSH BINARY LOGS").await;
    fence.write(pool.begin().await.unwrap()).await.unwrap().commit().await.unwrap();
    assert!(sql("SHOW BINLOG EVENTS IN 'log.000002'").await.contains("Update_rows"));
    assert_eq!(sql("SELECT token FROM fences").await, "7");
}
