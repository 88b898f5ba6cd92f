//! The rows of the PostgreSQL backend as entries. A key is the table and the primary key, with one field per line.
use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;

use lock_lab::psql;
use lock_postgres::PostgresConfig;

/// Also returns the stripes whose counter is a holder's token.
const DUMP: &str = r"
    SELECT coalesce(json_object_agg(key, value), '{}') FROM (
        SELECT concat_ws(E'\n', 'lock_claims', convert_from(name, 'UTF8'), owner),
            concat_ws(E'\n', ticket, coalesce(token::text, 'NULL'), is_shared::text, convert_from(about, 'UTF8'))
        FROM fencelock.lock_claims WHERE ticket IS NOT NULL
        UNION ALL
        SELECT concat_ws(E'\n', 'lock_stripes', stripe), counter::text
        FROM fencelock.lock_stripes JOIN fencelock.lock_claims ON token = counter
        UNION ALL
        SELECT concat_ws(E'\n', 'lock_watermarks', convert_from(name, 'UTF8')), value::text
        FROM fencelock.lock_watermarks
    ) AS entries (key, value)";

pub(crate) fn execute(address: SocketAddr, sql: &str) -> String {
    let mut script = tempfile::NamedTempFile::new().unwrap();
    script.write_all(sql.as_bytes()).unwrap();
    let output = psql(address).arg("-f").arg(script.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub(crate) fn load(address: SocketAddr, entries: &BTreeMap<String, String>) {
    let bytes = |text: &str| format!(r"'\x{}'", String::from_iter(text.bytes().map(|byte| format!("{byte:02x}"))));
    let mut sql = PostgresConfig::new([("unused", 1)], "unused").schema_sql(None);
    for (key, value) in entries {
        let fields = Vec::from_iter(key.splitn(3, '\n').chain(value.splitn(4, '\n')));
        sql += &match fields[..] {
            ["lock_stripes", stripe, counter] => {
                format!("INSERT INTO fencelock.lock_stripes VALUES ({stripe}, {counter});")
            }
            ["lock_claims", name, owner, ticket, token, is_shared, about] => format!(
                "INSERT INTO fencelock.lock_claims
                 VALUES ({}, '{owner}', now() + '5 minutes', {ticket}, {token}, {is_shared}, false, {});",
                bytes(name),
                bytes(about)
            ),
            _ => panic!("invalid entry {fields:?}"),
        };
    }
    execute(address, &sql);
}

pub(crate) fn dump(address: SocketAddr) -> BTreeMap<String, String> {
    serde_json::from_str(&execute(address, DUMP)).unwrap()
}
