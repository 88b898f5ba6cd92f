//! The rows of the MySQL backend as entries. A key is the primary key and a value the other columns, one per line.
use std::collections::BTreeMap;
use std::net::SocketAddr;

use lock_lab::mysql_query;

/// Its first statement creates the released table.
const FORMAT_1: &str = include_str!("../../../lock-mysql/tests/server/format-1.sql");

pub(crate) async fn load(address: SocketAddr, entries: &BTreeMap<String, String>) {
    let (create_table, _) = FORMAT_1.split_once(';').unwrap();
    mysql_query(address, create_table).await.unwrap();
    for (key, value) in entries {
        let columns = Vec::from_iter(key.lines().chain(value.lines())).join("', '").replace('\\', r"\\");
        mysql_query(address, &format!("INSERT INTO fencelock_records VALUES ('{columns}')")).await.unwrap();
    }
}

pub(crate) async fn dump(address: SocketAddr) -> BTreeMap<String, String> {
    let rows = mysql_query(address, "SELECT * FROM fencelock_records").await.unwrap();
    let mut entries = BTreeMap::new();
    for row in rows.lines() {
        let columns = Vec::from_iter(row.split('\t'));
        let (key, value) = columns.split_at(2);
        entries.insert(key.join("\n"), value.join("\n"));
    }
    entries
}
