//! The name of the Lease for a lock or a watermark.
use lock_record::{Key, Kind};
use sha2::{Digest, Sha256};

/// The prefix of every derived name. A lock name with this prefix is never used unchanged, so it cannot collide with a
/// derived name.
const RESERVED_PREFIX: &str = "fencelock.";

/// The limit that Kubernetes sets for the name of a Lease.
const MAX_NAME_BYTES: usize = 253;

/// How many characters of the original name a derived name includes.
const READABLE_CHARS: usize = 60;
/// How many bytes of the original name's hash a derived name includes.
const HASH_BYTES: usize = 16;

/// Returns the name of the Lease for `key`. A lock name that is valid for a Lease is used unchanged, so that other
/// libraries can share the Lease. For any other key, the name is derived as `fencelock.KIND.WORD-WORD-HASH`.
pub(crate) fn lease_name(key: &Key) -> String {
    let name = key.name.as_str();
    let is_valid = name.len() <= MAX_NAME_BYTES && name.split('.').all(is_dns_label);
    if key.kind == Kind::Lock && is_valid && !name.starts_with(RESERVED_PREFIX) {
        return name.to_owned();
    }
    let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let readable: String = words.flat_map(|word| word.chars().chain(['-'])).take(READABLE_CHARS).collect();
    let hash: String = Sha256::digest(name).iter().take(HASH_BYTES).map(|byte| format!("{byte:02x}")).collect();
    format!("{RESERVED_PREFIX}{}.{}{hash}", key.kind.as_str(), readable.to_ascii_lowercase())
}

/// Returns whether `text` is valid between the dots of a name. This does not check the length, which Kubernetes limits
/// only for a whole name.
pub(crate) fn is_dns_label(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    !text.is_empty() && text.trim_matches('-') == text && text.chars().all(is_allowed)
}
