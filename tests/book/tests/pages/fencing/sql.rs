use lock_core::TestLocks;
use lock_fence::{SqlFence, TokenRow};
use rusqlite::{Connection, OptionalExtension, named_params};

use crate::fencing::tokens;
use crate::markdown::{blocks, only};

pub(crate) async fn a_database_refuses_late_writes() {
    let [write, enter, enter_fence] = blocks("guide/fencing.md", "SQL databases", "sql").try_into().unwrap();
    let [old, new] = tokens().map(|token| token.as_i64());

    let database = Connection::open_in_memory().unwrap();
    let tables = "CREATE TABLE orders (id INTEGER PRIMARY KEY, status TEXT, token BIGINT NOT NULL DEFAULT 0);
                  INSERT INTO orders (id, status) VALUES (4711, 'new'), (4712, 'new');
                  CREATE TABLE fences (name TEXT PRIMARY KEY, token BIGINT NOT NULL DEFAULT 0);
                  INSERT INTO fences (name) VALUES ('orders'), ('customers')";
    database.execute_batch(tables).unwrap();
    let run = |statement: &str, token: i64| database.execute(statement, named_params! { ":token": token }).unwrap();
    let read = |token: i64| -> Option<String> {
        database.query_one(&enter, named_params! { ":token": token }, |row| row.get(0)).optional().unwrap()
    };
    let status =
        || -> String { database.query_one("SELECT status FROM orders WHERE id = 4711", [], |row| row.get(0)).unwrap() };

    assert_eq!(read(old).as_deref(), Some("new"));
    // The new holder's read stores its token. Otherwise the old holder could still write.
    assert_eq!(read(new).as_deref(), Some("new"));
    assert_eq!((run(&write, old), status().as_str()), (0, "new"));
    assert_eq!((run(&write, new), status().as_str()), (1, "paid"));
    assert_eq!((run(&write, new), read(old)), (1, None));

    assert_eq!([old, new, old, new].map(|token| run(&enter_fence, token)), [1, 1, 0, 1]);
}

pub(crate) async fn a_database_accepts_concurrent_readers_and_rejects_stale_holders() {
    let [write, read] = blocks("reference/fencing-by-hand.md", "SQL databases", "sql").try_into().unwrap();
    let database = Connection::open_in_memory().unwrap();
    let table = "CREATE TABLE orders AS SELECT 4711 AS id, 'new' AS status, 0 AS token, NULL AS written";
    database.execute_batch(table).unwrap();
    let is_accepted = |(statement, token): (&String, i64)| {
        let mut statement = database.prepare(statement).unwrap();
        statement.query(named_params! { ":token": token }).unwrap().next().unwrap();
        drop(statement);
        database.changes() == 1
    };
    assert_eq!([(&write, 1), (&read, 4), (&read, 2)].map(is_accepted), [true; 3]);
    assert_eq!([(&write, 1), (&write, 3)].map(is_accepted), [false; 2]);
    assert_eq!([(&write, 5), (&read, 4), (&read, 6)].map(is_accepted), [true, false, true]);
}

pub(crate) async fn the_statement_and_the_crate_reject_each_others_stale_holders() {
    let pool = sqlx::SqlitePool::connect("sqlite::memory:").await.unwrap();
    let run = async |statement: String| sqlx::raw_sql(sqlx::AssertSqlSafe(statement)).execute(&pool).await.unwrap();
    run(only("reference/lock-fence.md", "Stores", "sql")).await;
    let locks = TestLocks::new();
    let guard = locks.hold_elsewhere("orders").await;
    let fence = SqlFence::enter(&pool, TokenRow::in_fence_table("fences", "orders"), &guard).await.unwrap();

    let enter = &blocks("guide/fencing.md", "SQL databases", "sql")[2];
    for (token, changed) in [(guard.token().as_u64() - 1, 0), (guard.token().as_u64() + 1, 1)] {
        assert_eq!(run(enter.replace(":token", &token.to_string())).await.rows_affected(), changed);
    }
    assert!(fence.write(pool.begin().await.unwrap()).await.unwrap_err().is_stale());
}
