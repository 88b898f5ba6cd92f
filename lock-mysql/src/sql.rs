//! The stored format, and the statements. Values are hexadecimal literals, which no SQL mode or character set affects.
use lock_core::LockName;
use lock_record::{Key, Kind, MAX_RECORD_BYTES, Record, ServerTime};

pub(crate) const TABLE: &str = "fencelock_records";

/// The most rows that one statement reads or deletes.
pub(crate) const PAGE: usize = 256;

/// The size above which a page omits a record, so that every page fits in a response.
const PAGED_RECORD_BYTES: usize = 64 << 10;

/// What a statement returns in place of a record that is too large. It is not a valid record.
pub(crate) const OMITTED: &str = "-";

/// The server's time in microseconds. `UNIX_TIMESTAMP(NOW(6))` would be ambiguous in the hour that repeats at the end
/// of daylight saving time.
const NOW: &str = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";

/// A condition that is true if `read_only` is off. The server does not enforce that flag for an administrator, so the
/// statements check it themselves. In MariaDB 12, its values are words rather than numbers.
const IS_WRITABLE: &str = "CAST(@@global.read_only AS BINARY) IN ('0', 'OFF')";

/// `delete_after` is rounded up to 10 minutes, so that most writes leave its index unchanged.
const DELETION_STEP_MICROS: u64 = 600_000_000;

pub(crate) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

fn literal(value: impl AsRef<[u8]>) -> String {
    format!("X'{}'", hex::encode(value))
}

fn literals(values: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    Vec::from_iter(values.into_iter().map(literal)).join(",")
}

fn has_key(key: &Key) -> String {
    format!("kind = '{}' AND name = {}", key.kind.as_str(), literal(key.name.as_str()))
}

/// Returns an expression for the record, or for [`OMITTED`] if it has more than `limit` bytes.
fn record_up_to(limit: usize) -> String {
    format!("IF(LENGTH(record) > {limit}, {}, record)", literal(OMITTED))
}

pub(crate) fn create(table: &str) -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {table} (
    kind VARBINARY(16) NOT NULL,
    name VARBINARY(512) NOT NULL,
    version VARBINARY(32) NOT NULL,
    record MEDIUMBLOB NOT NULL,
    held_until BIGINT UNSIGNED NOT NULL,
    delete_after BIGINT UNSIGNED,
    PRIMARY KEY (kind, name),
    KEY (delete_after)
) ENGINE = InnoDB"
    )
}

/// Grants the permissions that a client needs. `user` and `host` may already be in quotes.
pub(crate) fn grant(table: &str, user: &str, host: &str) -> String {
    let quotes = ['\'', '`'];
    let user = identifier(user.trim_matches(quotes));
    let host = identifier(host.trim_matches(quotes));
    format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {user}@{host};\n")
}

/// Selects the server's time, whether the server is writable, the version and the record. The result always has one
/// row, even if there is no record.
pub(crate) fn read(key: Option<&Key>) -> String {
    match key {
        Some(key) => {
            let record = record_up_to(MAX_RECORD_BYTES);
            format!("SELECT {NOW}, {IS_WRITABLE}, MAX(version), MAX({record}) FROM {TABLE} WHERE {}", has_key(key))
        }
        None => format!("SELECT {NOW}, {IS_WRITABLE}, NULL, NULL"),
    }
}

/// Returns a statement that changes one row, or none if there is a conflict. The row's new version is the record's
/// nonce.
pub(crate) fn write(key: &Key, previous: Option<&Vec<u8>>, record: &Record) -> String {
    let name = literal(key.name.as_str());
    let version = literal(&record.nonce);
    let text = literal(record.encode());
    let held_until = record.holders.iter().map(|entry| entry.deadline.as_micros()).max().unwrap_or(0);
    let rounded = |time: ServerTime| time.as_micros().checked_next_multiple_of(DELETION_STEP_MICROS);
    let delete_after = match record.retain_until(key.kind).and_then(rounded) {
        Some(micros) => micros.to_string(),
        None => "NULL".to_owned(),
    };
    match previous.map(literal) {
        Some(previous_version) => format!(
            "UPDATE {TABLE} SET version = {version}, record = {text}, held_until = {held_until}, \
             delete_after = {delete_after} WHERE {} AND version = {previous_version} AND {IS_WRITABLE}",
            has_key(key),
        ),
        None => {
            let kind = key.kind.as_str();
            let statement = insert(&format!("'{kind}', {name}, {version}, {text}, {held_until}, {delete_after}"));
            match record.create_before {
                // With an argument, this function makes the response include the time.
                Some(limit) => format!("{statement} AND LAST_INSERT_ID({NOW}) < {}", limit.as_micros()),
                None => statement,
            }
        }
    }
}

fn insert(values: &str) -> String {
    let columns = "kind, name, version, record, held_until, delete_after";
    format!("INSERT INTO {TABLE} ({columns}) SELECT {values} FROM DUAL WHERE {IS_WRITABLE}")
}

/// Returns an expression for the name of a lock's gate. Such a name has at most 64 characters, and all databases of a
/// server share it.
pub(crate) fn gate(name: &LockName) -> String {
    format!("CONCAT('fencelock:', LEFT(SHA2(CONCAT(DATABASE(), X'00', {}), 256), 48))", literal(name.as_str()))
}

/// Returns an `INSERT`, an `UPDATE` and a `DELETE` that only check the permissions.
pub(crate) fn permission_checks() -> [String; 3] {
    let update = format!("UPDATE {TABLE} SET record = record WHERE {IS_WRITABLE}");
    let delete = format!("DELETE FROM {TABLE} WHERE {IS_WRITABLE}");
    [insert("'', '', '', '', 0, 0"), update, delete].map(|sql| sql + " AND FALSE")
}

/// Returns an `INSERT` whose rows need new pages. Its last row repeats a key, so it always fails and is rolled back.
pub(crate) fn space_check() -> String {
    let numbers = "SELECT 1 AS n UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4 UNION ALL SELECT 1";
    format!(
        "INSERT INTO {TABLE} (kind, name, version, record, held_until) \
         SELECT 'trial', n, '', REPEAT('x', 7000), 0 FROM ({numbers}) AS numbers WHERE {IS_WRITABLE}"
    )
}

/// Removes the `IS_WRITABLE` condition from a write. With statement-based logging, replicas execute the text of each
/// write. They are read-only, so the condition would be false there.
pub(crate) fn replicable(statement: &str) -> String {
    if statement.starts_with("SELECT") { statement.into() } else { statement.replace(IS_WRITABLE, "TRUE") }
}

fn select(kind: Kind, condition: &str) -> String {
    let kind = kind.as_str();
    let record = record_up_to(PAGED_RECORD_BYTES);
    format!(
        "SELECT name, version, {record} FROM {TABLE} WHERE kind = '{kind}' AND {condition} ORDER BY name LIMIT {PAGE}"
    )
}

/// Selects one page of the records whose names start with `prefix` and sort after `after`. For locks, it selects only
/// those that are held at `now`.
pub(crate) fn list(kind: Kind, prefix: &str, after: &[u8], now: ServerTime) -> String {
    let first = literal(prefix);
    // No UTF-8 text has the byte 0xff, so all names with the prefix sort before `end`.
    let end = literal([prefix.as_bytes(), b"\xff"].concat());
    let after = literal(after);
    let held_until = if kind == Kind::Lock { now.as_micros() } else { 0 };
    select(kind, &format!("name >= {first} AND name < {end} AND name > {after} AND held_until >= {held_until}"))
}

/// A lock's name, and the last version of it that the client has read. `version` is empty if the client has not read
/// the lock yet.
pub(crate) struct KnownVersion {
    pub(crate) name: Vec<u8>,
    pub(crate) version: Vec<u8>,
}

/// Selects each lock in `known` whose version has changed.
pub(crate) fn changed(known: &[KnownVersion]) -> String {
    let names = literals(known.iter().map(|lock| &lock.name));
    let versions = literals(known.iter().map(|lock| &lock.version));
    select(Kind::Lock, &format!("name IN ({names}) AND version NOT IN ({versions})"))
}

/// Selects the kinds and names of rows that may be deleted.
pub(crate) fn unused(now: ServerTime) -> String {
    format!(
        "SELECT kind, name FROM {TABLE} WHERE delete_after < {} ORDER BY delete_after LIMIT {PAGE}",
        now.as_micros()
    )
}

/// Deletes the rows with these keys, if they are still unused. The statement forces the primary key, because a scan
/// would also lock the rows that are in use.
pub(crate) fn delete(keys: &[[Vec<u8>; 2]], now: ServerTime) -> String {
    let key_conditions =
        keys.iter().map(|[kind, name]| format!("kind = {} AND name = {}", literal(kind), literal(name)));
    let condition = format!("({}) AND delete_after < {}", Vec::from_iter(key_conditions).join(" OR "), now.as_micros());
    format!("DELETE {TABLE} FROM {TABLE} FORCE INDEX (PRIMARY) WHERE {condition} AND {IS_WRITABLE}")
}
