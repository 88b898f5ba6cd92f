//! The key and the content of each object. Both are part of the stored format.
use lock_record::{InvalidRecord, Key, Kind, Record};
use object_store::ObjectMeta;
use object_store::path::Path;
use sha2::{Digest, Sha256};

/// An escaped name is truncated to this length before a hash is appended. Some servers store each segment of a key as a
/// file name, which can have at most 255 bytes.
const MAX_ESCAPED_BYTES: usize = 180;

/// The object size that marks a free lock. Only a record without holders has this size, so a listing of locks can skip
/// such an object without reading it.
const FREE_BYTES: usize = 512;

pub(crate) fn path(root: &Path, key: &Key) -> Path {
    let mut segment = escape(key.name.as_str());
    if segment.len() > MAX_ESCAPED_BYTES {
        segment.truncate(MAX_ESCAPED_BYTES);
        segment.push('.');
        segment.extend(Sha256::digest(key.name.as_str()).iter().map(|byte| format!("{byte:02x}")));
    }
    directory(root, key.kind).join(segment)
}

/// Returns the key prefix under which to list the names that start with `prefix`.
pub(crate) fn key_prefix(root: &Path, kind: Kind, prefix: &str) -> String {
    let mut escaped = escape(prefix);
    escaped.truncate(MAX_ESCAPED_BYTES);
    format!("{}/{escaped}", directory(root, kind))
}

/// Returns whether a listing has to read the object. It skips free locks, and the empty object that a web console
/// creates to represent a folder.
pub(crate) fn needs_read(root: &Path, kind: Kind, object: &ObjectMeta) -> bool {
    let is_folder = object.location == directory(root, kind);
    let is_free_lock = kind == Kind::Lock && object.size == FREE_BYTES as u64;
    !is_folder && !is_free_lock
}

/// Encodes a record, and pads it with spaces. A record without holders is padded to [`FREE_BYTES`]. A record with
/// holders is padded to at least one byte more.
pub(crate) fn encode(record: &Record) -> String {
    let text = record.encode();
    let size = if record.holders.is_empty() { FREE_BYTES } else { FREE_BYTES + 1 };
    let padding = " ".repeat(size.saturating_sub(text.len()));
    text + &padding
}

pub(crate) fn decode(root: &Path, kind: Kind, location: &Path, content: &[u8]) -> Result<Record, InvalidRecord> {
    let record = Record::decode(str::from_utf8(content).map_err(|_| InvalidRecord::Damaged)?)?;
    if path(root, &kind.key(&record.name)) == *location { Ok(record) } else { Err(InvalidRecord::Damaged) }
}

fn directory(root: &Path, kind: Kind) -> Path {
    root.clone().join(format!("{}s", kind.as_str()))
}

/// Encodes a name as one segment of a key. Slashes and dots are escaped because servers normalize or refuse them, and
/// capital letters because servers may ignore case.
fn escape(name: &str) -> String {
    let mut escaped = String::new();
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' => escaped.push(byte.into()),
            _ => escaped += &format!("_{byte:02x}"),
        }
    }
    escaped
}
