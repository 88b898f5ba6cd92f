//! Converts between the name of a lock and the name of its directory.

use lock_core::LockName;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};

use crate::platform::FOLDS_CASE;

/// The bytes that are escaped as `%XX`: everything except ASCII letters, digits and the characters below. All non-ASCII
/// text is escaped, because some file systems treat different Unicode forms of a letter as the same name.
const ALWAYS_ESCAPED: AsciiSet = NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'+')
    .remove(b'=')
    .remove(b',')
    .remove(b':')
    .remove(b'@');

/// The bytes that are escaped on this platform. If the file system may ignore case, they include capital letters, so
/// that `Job` and `job` get different directories.
const ESCAPED: &AsciiSet = &{
    let mut set = ALWAYS_ESCAPED;
    let mut capital = b'A';
    while FOLDS_CASE && capital <= b'Z' {
        set = set.add(capital);
        capital += 1;
    }
    set
};

/// The maximum length of an escaped name. Longer names are hashed. Most file systems allow 255 bytes, but encrypted
/// ones allow fewer, such as 143 with eCryptfs.
const MAX_BYTES: usize = 140;

/// The prefix of a hashed name. No escaped name can start with it.
const HASH_PREFIX: &str = "%sha256-";

/// Returns the name of a lock's directory.
///
/// Every character that is unsafe in a path is escaped. So two locks never share a directory, and no directory name is
/// hidden or refers to another directory. A long lock name is replaced by its hash, and is then stored only in the
/// records.
pub(crate) fn directory_name(name: &LockName) -> String {
    let name = name.as_str();
    let escaped = match name.strip_prefix('.') {
        Some(rest) => format!("%2E{}", utf8_percent_encode(rest, ESCAPED)),
        None => utf8_percent_encode(name, ESCAPED).to_string(),
    };
    if escaped.len() <= MAX_BYTES {
        return escaped;
    }
    let hash = Sha256::digest(name).iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    format!("{HASH_PREFIX}{hash}")
}

/// The lock that a directory belongs to, according to the directory's name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DirectoryKind {
    /// The lock with this name.
    Lock(LockName),
    /// A lock whose long name is only in its records. Contains the directory's name.
    Hashed(String),
    /// No lock: another program has created the directory.
    Foreign,
}

impl DirectoryKind {
    pub(crate) fn from_directory(directory: &[u8]) -> Self {
        let Ok(directory) = str::from_utf8(directory) else { return Self::Foreign };
        if directory.starts_with(HASH_PREFIX) {
            return Self::Hashed(directory.to_owned());
        }
        let Ok(decoded) = percent_decode_str(directory).decode_utf8() else { return Self::Foreign };
        match LockName::new(decoded) {
            // This crate escapes each lock name in exactly one way. A directory with any other spelling was created by
            // another program.
            Ok(name) if directory_name(&name) == directory => Self::Lock(name),
            _ => Self::Foreign,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encode(name: &str) -> String {
        directory_name(&LockName::new(name).unwrap())
    }

    #[test]
    fn plain_names_stay_readable() {
        for name in ["nightly", "a-b_c.d", "job:7", "a@b", "1", "x=1,y+2"] {
            assert_eq!(encode(name), name);
        }
        assert_eq!(encode("AZ"), if FOLDS_CASE { "%41%5A" } else { "AZ" });
    }

    #[test]
    fn nothing_leaves_the_directory_or_is_hidden() {
        let escaped = [
            (".", "%2E"),
            ("..", "%2E."),
            (".tmp", "%2Etmp"),
            ("a/b", "a%2Fb"),
            ("/a", "%2Fa"),
            ("a/../b", "a%2F..%2Fb"),
            ("%2f", "%252f"),
            (" ", "%20"),
            ("é", "%C3%A9"),
        ];
        for (name, directory) in escaped {
            assert_eq!(encode(name), directory);
        }
    }

    #[test]
    fn long_names_are_hashed() {
        let prefix = "x".repeat(LockName::MAX_BYTES - 1);
        let one = encode(&format!("{prefix}a"));
        let other = encode(&format!("{prefix}b"));
        assert_ne!(one, other);
        assert!(one.len() <= MAX_BYTES, "{one}");
        assert_eq!(DirectoryKind::from_directory(one.as_bytes()), DirectoryKind::Hashed(one));
    }

    #[test]
    fn other_spellings_are_foreign() {
        for directory in ["", ".", "..", ".tmp", "%2f", "%61", "%", "%2", "a b", "%ff", "%00", "lost+found/"] {
            assert_eq!(DirectoryKind::from_directory(directory.as_bytes()), DirectoryKind::Foreign, "{directory}");
        }
        assert_eq!(DirectoryKind::from_directory(b"\xff"), DirectoryKind::Foreign);
    }

    proptest! {
        #[test]
        fn names_that_differ_in_case_have_different_directories(name in "[a-z%./4é]{0,80}", at: prop::sample::Index) {
            let name = Vec::from_iter(format!("{name}k").chars());
            let (start, end) = name.split_at(at.index(name.len()));
            let other = String::from_iter(start) + &String::from_iter(end).to_uppercase();
            let fold = |name: &str| if FOLDS_CASE { encode(name).to_lowercase() } else { encode(name) };
            prop_assert_ne!(fold(&String::from_iter(name)), fold(&other));
        }

        #[test]
        fn every_name_has_a_directory_of_its_own(name in "\\PC{1,60}", other in "[%./a2EF]{1,6}") {
            for name in [name, other] {
                let name = LockName::new(name).unwrap();
                let directory = directory_name(&name);
                prop_assert!(directory.len() <= MAX_BYTES);
                prop_assert!(!directory.starts_with('.') && !directory.contains(['/', '\0']));
                if !directory.starts_with(HASH_PREFIX) {
                    prop_assert_eq!(DirectoryKind::from_directory(directory.as_bytes()), DirectoryKind::Lock(name));
                }
            }
        }
    }
}
