use futures_util::future::join_all;
use lock_core::{Backend, Claim, ErrorKind, Level, Release};
use lock_lab::{acquires, is_refused, mysql_query};

use crate::support::{Database, TTL, assert_fails, backend, claim, config, hold, problems};

pub(crate) async fn reads_create_nothing_and_the_printed_schema_is_enough() {
    let database = Database::start(&[]).await;
    let app = database.app("");
    let name = &claim("a").name;
    assert_eq!(app.inspect(name).await.unwrap(), None);
    assert_eq!(app.list("", None).await.unwrap().items, []);
    assert!(app.list_watermarks(None).await.unwrap().items.is_empty());
    assert_eq!(app.raise_watermark(name, 0).await.unwrap(), 0);
    assert_eq!(app.force_release(name, None).await.unwrap(), Release::NotHeld);
    app.clear_watermark(name).await.unwrap();
    database.sql("CREATE USER `o'neil`; GRANT SELECT ON shop.* TO `o'neil`").await;
    let url = database.url("o'neil");
    for client in [database.app("create_schema=false"), backend(&url)] {
        assert_fails(client.try_acquire(&claim("a")).await, ErrorKind::Denied, "lockctl schema");
    }
    assert_eq!(database.sql("SHOW TABLES; REVOKE SELECT ON shop.* FROM `o'neil`").await, "");

    database.sql(&config(&url).unwrap().schema_sql(None)).await;
    assert_eq!(problems(&backend(&url)).await, []);
    for (permission, level) in [("DELETE", Level::Warning), ("UPDATE", Level::Refused)] {
        database.sql(&format!("REVOKE {permission} ON fencelock_records FROM `o'neil`")).await;
        assert_eq!(problems(&backend(&url)).await, [(level, "table")]);
    }
    assert_fails(backend(&(database.url("root") + "s")).inspect(name).await, ErrorKind::InvalidConfig, "'shops'");
}

pub(crate) async fn short_lived_clients_delete_only_unused_rows() {
    const START: u64 = 1_800_000_000;
    let database = Database::start(&[]).await;
    let old = database.at(START).await;
    let expiring = join_all((0..300).map(async |index| hold(&old, &format!("job/{index}")).await)).await;
    old.release(&expiring[0]).await.unwrap();
    acquires(&old, &mut Claim::new(claim("long").name, TTL * 100)).await;
    let mut ahead = claim("ahead");
    ahead.above = Some(((START + 86_400) * 1_000_000).try_into().unwrap());
    acquires(&old, &mut ahead).await;
    for name in ["set", "cleared"] {
        old.raise_watermark(&claim(name).name, 7).await.unwrap();
    }
    old.clear_watermark(&claim("cleared").name).await.unwrap();
    assert_eq!(old.list("job/", None).await.unwrap().items.len(), 299);

    hold(&database.at(START + 890).await, "early").await;
    assert_eq!(database.sql("SELECT COUNT(*) FROM fencelock_records").await, "305");
    for name in ["x", "y"] {
        hold(&database.at(START + 1860).await, name).await;
    }
    let names = database.sql("SELECT GROUP_CONCAT(name ORDER BY name) FROM fencelock_records").await;
    assert_eq!(names, "ahead,early,long,set,x,y");
    assert!(hold(&database.app(""), "job/0").await.token > expiring[0].token);
}

pub(crate) async fn the_first_format_is_read_and_written() {
    let database = Database::start(&[]).await;
    let app = database.at(1_767_225_600).await;
    let layout = "SHOW CREATE TABLE fencelock_records;
                  SELECT kind, held_until, delete_after FROM fencelock_records WHERE name = 'Orders/4711'";
    let name = &hold(&app, "Orders/4711").await.name;
    app.raise_watermark(name, 42).await.unwrap();
    let written = database.sql(layout).await;
    database.sql(concat!("DROP TABLE fencelock_records;", include_str!("format-1.sql"))).await;
    assert_eq!(database.sql(layout).await, written);
    is_refused(&app, &mut claim("Orders/4711")).await;
    assert_eq!(app.list("", None).await.unwrap().items[0].token.unwrap().as_u64(), 1_767_225_600_000_000);
    assert_eq!(app.raise_watermark(name, 0).await.unwrap(), 42);

    for damage in ["REPLACE(record, '4711', '4712')", "X'ff'", "''"] {
        database.sql(&format!("UPDATE fencelock_records SET record = {damage}")).await;
        assert_fails(app.try_acquire(&claim("Orders/4711")).await, ErrorKind::Denied, "is damaged");
        app.force_release(name, None).await.unwrap();
        hold(&app, "Orders/4711").await;
    }
}

pub(crate) async fn a_new_lock_needs_one_write_and_a_read_only_now_and_then() {
    let database = Database::start(&[]).await;
    let app = database.app("");
    hold(&app, "first").await;
    database.sql("SET GLOBAL log_output = 'TABLE', general_log = ON").await;
    for number in 0..100 {
        hold(&app, &number.to_string()).await;
    }
    let count = async |start: &str| {
        let sql = format!("SELECT COUNT(*) FROM mysql.general_log WHERE argument LIKE '{start}%'");
        database.sql(&sql).await.parse::<u32>().unwrap()
    };
    assert_eq!(count("UPDATE").await, 0);
    let reads = count("SELECT TIMESTAMPDIFF").await;
    assert!(reads < 50, "{reads} reads");
    // A wrong guess costs only a write.
    hold(&database.app(""), "taken").await;
    hold(&app, "last").await;
    is_refused(&app, &mut claim("taken")).await;
}

/// Repeats the `INSERT` of an acquire later, as a proxy or a retransmission could deliver it.
pub(crate) async fn a_delayed_insert_grants_nothing_after_its_release_or_a_minute() {
    const START: u64 = 1_800_000_000;
    let database = Database::start(&[]).await;
    let app = database.at(START).await;
    hold(&database.app(""), "first").await;
    database.sql("SET GLOBAL log_output = 'TABLE', general_log = ON").await;
    let mut delayed = hold(&app, "a").await;
    let insert = database.sql("SELECT argument FROM mysql.general_log WHERE argument LIKE 'INSERT%'").await;
    let remove_row = "DELETE FROM fencelock_records WHERE name = 'a'";
    for (delay, holds) in [(59, true), (3600, false)] {
        database.sql(&format!("{remove_row}; SET timestamp = {}; {insert}", START + delay)).await;
        assert_eq!(app.inspect(&delayed.name).await.unwrap().is_some(), holds, "after {delay} s");
    }

    delayed.token = None;
    delayed.unsure = true;
    assert_eq!(app.release(&delayed).await.unwrap(), Release::NotHeld);
    let late = mysql_query(database.server.address(), &format!("SET timestamp = {START}; {insert}")).await;
    assert!(late.unwrap_err().to_string().contains("Duplicate entry"));
    assert_eq!(app.inspect(&delayed.name).await.unwrap(), None);
}
