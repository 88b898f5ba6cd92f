//! Keys are compared byte by byte.
use lock_core::LockName;
use lock_record::{Key, Kind};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::bail;

cases! { "store":
    keys_are_compared_byte_by_byte since 8,
    locks_and_watermarks_have_separate_keys since 8,
}

/// Names that a collation, a path or an escaping scheme may confuse, or that a pattern may match.
pub(super) const SIMILAR_NAMES: [&str; 27] = [
    "a",
    "A",
    "a ",
    "a/",
    "a/b",
    "a//b",
    "a/./b",
    "a/../b",
    "b",
    "ab",
    "a b",
    "a+b",
    "a.b",
    "a-b",
    "a_b",
    "a%b",
    "a%2Fb",
    "a*b",
    "a?b",
    "a#b",
    "a'b",
    "a\\b",
    "[a]",
    "\u{e1}",
    "a\u{301}",
    "\u{1f600}",
    "\u{1f601}",
];

async fn keys_are_compared_byte_by_byte(t: &Trial) {
    let padding = "x".repeat(LockName::MAX_BYTES - t.key("1").name.as_str().len());
    let longest = ["1", "2"].map(|last| t.key(format_args!("{padding}{last}")));
    let keys = Vec::from_iter(SIMILAR_NAMES.into_iter().map(|name| t.key(name)).chain(longest));
    ensure_separate(t, &keys, "keys must be compared byte by byte").await;
}

async fn locks_and_watermarks_have_separate_keys(t: &Trial) {
    t.uses_watermark(t.name());
    let keys = [Kind::Lock, Kind::Watermark].map(|kind| kind.key(t.name()));
    ensure_separate(t, &keys, "the kind must be part of the key").await;
}

async fn ensure_separate(t: &Trial, keys: &[Key], rule: &str) {
    let client = t.store_client().await;
    let mut states = Vec::new();
    for key in keys {
        let message = format!("{rule}, but {key:?} existed before its creation");
        client.reads(key, None, &message).await;
        states.push(client.tries_to_write(key, None).await.unwrap_or_else(|| bail!("{message}")));
    }
    for (key, state) in keys.iter().zip(&states) {
        client.reads(key, Some(state), &format!("{rule}, but {key:?} has changed")).await;
    }
}
