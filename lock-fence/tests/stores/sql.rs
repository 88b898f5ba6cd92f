use std::time::Duration;

use lock_fence::{Error, SqlFence, TokenRow};
use lock_lab::soon;
use sqlx::{query_scalar, raw_sql};
use tokio::time::timeout;

use crate::locks::{permit, reader, stale, writer};
use crate::store::Store;
use crate::{resource, rules};

/// How long an operation has to remain blocked. A slow machine cannot fail such a check.
const BLOCKED: Duration = Duration::from_millis(200);

macro_rules! on_each_database {
    ($($database:ident, $connect:expr;)*) => {$(
        pub(crate) mod $database {
            use super::*;

            pub(crate) async fn tables_without_written_work_for_writers() {
                let store = Store::start(stringify!($database)).await;
                let pool = $connect(&store).await;
                let tables = "CREATE TABLE old (name TEXT PRIMARY KEY, token BIGINT NOT NULL DEFAULT 0);
                              INSERT INTO old VALUES ('orders', 7);
                              CREATE TABLE books (id INTEGER PRIMARY KEY, written BIGINT, TOKEN INTEGER);
                              INSERT INTO books VALUES (1, 1984, 7), (2, 1999, NULL)";
                raw_sql(tables).execute(&pool).await.unwrap();
                let in_table = TokenRow::in_fence_table("old", "orders");
                for row in [in_table.clone(), TokenRow::in_data_table("books", "id", 1)] {
                    assert_eq!(stale(SqlFence::enter(&pool, row.clone(), &*writer(6).await).await), [6, 7]);
                    SqlFence::enter(&pool, row.clone(), &*writer(8).await).await.unwrap();
                    let shared = SqlFence::enter(&pool, row, &*reader(9).await).await;
                    assert!(matches!(shared, Err(Error::Unsupported(_))), "{shared:?}");
                }
                let books = sqlx::query_as("SELECT written, token FROM books ORDER BY id").fetch_all(&pool);
                let books: Vec<(i64, Option<i32>)> = books.await.unwrap();
                assert_eq!(books, [(1984, Some(8)), (1999, None)]);

                // Until a holder sets the new column, the token counts as a writer's.
                raw_sql("ALTER TABLE old ADD COLUMN written BIGINT").execute(&pool).await.unwrap();
                assert_eq!(stale(SqlFence::enter(&pool, in_table.clone(), &*reader(7).await).await), [7, 8]);
                for token in [10, 9] {
                    SqlFence::enter(&pool, in_table.clone(), &*reader(token).await).await.unwrap();
                }
                let tokens = sqlx::query_as("SELECT token, written FROM old").fetch_one(&pool);
                assert_eq!(tokens.await.ok(), Some((10_i64, 8_i64)));
            }

            pub(crate) async fn unsuitable_rows_are_refused_and_kept() {
                let store = Store::start(stringify!($database)).await;
                let pool = $connect(&store).await;
                let tables = "CREATE TABLE users (id INTEGER, token TEXT); INSERT INTO users VALUES (1, '0secret');
                              CREATE TABLE items (id INTEGER, token BIGINT); INSERT INTO items VALUES (1, 0), (1, 0)";
                raw_sql(tables).execute(&pool).await.unwrap();
                let cases = [("users", 1, "BIGINT"), ("items", 1, "more than one row"), ("items", 2, "no row")];
                for (table, id, message) in cases {
                    let row = TokenRow::in_data_table(table, "id", id);
                    let error = SqlFence::enter(&pool, row, &*writer(1).await).await.unwrap_err();
                    assert!(matches!(error, Error::InvalidRecord(_)), "{error}");
                    assert!(error.to_string().contains(message) && !error.to_string().contains("secret"), "{error}");
                }
                let unchanged = "SELECT count(*) FROM users, items WHERE users.token = '0secret' AND items.token = 0";
                assert_eq!(query_scalar(unchanged).fetch_one(&pool).await.ok(), Some(2_i64));

                let permit = permit(3).await;
                SqlFence::enter(&pool, TokenRow::in_fence_table("fences", "gpu"), &permit).await.unwrap();
                let rows = sqlx::query_as("SELECT name, token FROM fences").fetch_one(&pool);
                assert_eq!(rows.await.ok(), Some(("gpu/permit/0".to_owned(), 3_i64)));
                let in_row = SqlFence::enter(&pool, TokenRow::in_data_table("items", "id", 1), &permit).await;
                assert!(matches!(in_row, Err(Error::Unsupported(_))), "{in_row:?}");
                let no_table = SqlFence::enter(&pool, TokenRow::in_fence_table("missing", "gpu"), &permit).await;
                assert!(matches!(&no_table, Err(Error::Store(error)) if error.is::<sqlx::Error>()), "{no_table:?}");
            }

            pub(crate) async fn a_rejected_transaction_is_rolled_back() {
                let store = Store::start(stringify!($database)).await;
                let pool = $connect(&store).await;
                let row = TokenRow::in_fence_table("fences", "orders");
                let old = SqlFence::enter(&pool, row.clone(), &*writer(1).await).await.unwrap();
                SqlFence::enter(&pool, row, &*writer(2).await).await.unwrap();
                let mut connection = pool.acquire().await.unwrap();
                let mut transaction = sqlx::Connection::begin(&mut *connection).await.unwrap();
                raw_sql("INSERT INTO data (name) VALUES ('stale')").execute(&mut *transaction).await.unwrap();
                assert_eq!(stale(old.write(transaction).await), [1, 2]);
                // It would wait for a transaction that is still open, and conflict with a committed one.
                soon(raw_sql("INSERT INTO data (name) VALUES ('stale')").execute(&pool)).await.unwrap();
            }

            pub(crate) async fn the_next_holder_waits_for_an_open_transaction() {
                let store = Store::start(stringify!($database)).await;
                let pool = $connect(&store).await;
                let resource = store.create("orders", "old").await;
                let row = TokenRow::in_fence_table("fences", "orders");
                let old = SqlFence::enter(&pool, row, &*writer(1).await).await.unwrap();
                let mut transaction = old.write(pool.begin().await.unwrap()).await.unwrap();

                let lease = writer(2).await;
                let mut next = resource.enter(&lease);
                assert!(timeout(BLOCKED, &mut next).await.is_err());
                raw_sql("UPDATE data SET value = 'delayed'").execute(&mut *transaction).await.unwrap();
                transaction.commit().await.unwrap();
                assert_eq!(next.await.unwrap().read().await.unwrap(), "delayed");
            }
        }
    )*};
}

on_each_database! {
    postgres, async |store: &Store| resource::postgres(store.address()).await;
    sqlite, async |store: &Store| resource::sqlite(&store.location()).await;
}

pub(crate) async fn a_read_sees_one_snapshot_and_blocks_no_holder() {
    let store = Store::start("postgres").await;
    let pool = resource::postgres(store.address()).await;
    let resource = store.create("orders", "old").await;
    let fence = SqlFence::enter(&pool, TokenRow::in_fence_table("fences", "orders"), &*reader(1).await).await.unwrap();
    let mut transaction = fence.read().await.unwrap();
    soon(resource.enter(&*reader(2).await)).await.unwrap();
    soon(resource.enter(&*writer(3).await)).await.unwrap().write("new").await.unwrap();
    let value: String = query_scalar("SELECT value FROM data").fetch_one(&mut *transaction).await.unwrap();
    assert_eq!(value, "old");
    let error = raw_sql("DELETE FROM fences").execute(&mut *transaction).await.unwrap_err();
    assert!(error.to_string().contains("read-only"), "{error}");
}

pub(crate) async fn keys_of_different_types_can_share_a_connection() {
    let store = Store::start("postgres").await;
    let options = resource::postgres(store.address()).await.connect_options().as_ref().clone();
    let pool = sqlx::postgres::PgPoolOptions::new().max_connections(1).connect_with(options).await.unwrap();
    raw_sql("CREATE TABLE orders AS SELECT 1 AS id, 0 AS token").execute(&pool).await.unwrap();
    SqlFence::enter(&pool, TokenRow::in_data_table("orders", "id", 1_i32), &*writer(2).await).await.unwrap();
    let row = TokenRow::in_data_table("orders", "id", 1_i64);
    assert_eq!(stale(SqlFence::enter(&pool, row, &*writer(1).await).await), [1, 2]);
}

pub(crate) async fn the_fence_holds_at_repeatable_read() {
    let store = Store::start("postgres").await;
    let setting = "ALTER DATABASE postgres SET default_transaction_isolation = 'repeatable read'";
    raw_sql(setting).execute(&resource::postgres(store.address()).await).await.unwrap();
    rules::a_reader_can_be_the_first_holder(&*store.create("first", rules::OLD_DATA).await).await;

    // This transaction's snapshot still has its own token.
    let pool = resource::postgres(store.address()).await;
    let row = TokenRow::in_fence_table("fences", "orders");
    let old = SqlFence::enter(&pool, row.clone(), &*writer(1).await).await.unwrap();
    let mut transaction = pool.begin().await.unwrap();
    raw_sql("SELECT * FROM fences").execute(&mut *transaction).await.unwrap();
    SqlFence::enter(&pool, row, &*writer(2).await).await.unwrap();
    let error = old.write(transaction).await.unwrap_err();
    assert!(error.to_string().contains("could not serialize"), "{error}");
}
