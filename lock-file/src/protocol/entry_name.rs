//! The names of entries.
//!
//! An entry is a record outside the chain of generations. It describes one reader or one waiting writer.

use std::fmt;

use super::generation::Generation;
use crate::liveness::life_file::Subject;

/// The file name of an entry. For a reader, it is `reader.<token>.<owner>.<nonce>`. For a waiting writer, it starts
/// with `writer` instead, and the token is 0. Names sort by token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct EntryName {
    pub(crate) token: Generation,
    pub(crate) subject: Subject,
    /// Makes each name unique. Otherwise a client that removes a dead entry could accidentally remove a newer entry of
    /// the same owner.
    pub(crate) nonce: u64,
}

impl EntryName {
    /// Returns `None` for a file that is not an entry.
    pub(crate) fn from_file_name(name: &[u8]) -> Option<Self> {
        let name = str::from_utf8(name).ok()?;
        let mut parts = name.split('.');
        let role = parts.next()?;
        let token = Generation::from_file_name(parts.next()?.as_bytes())?;
        let owner = parts.next()?.parse().ok()?;
        let nonce = u64::from_str_radix(parts.next()?, 16).ok()?;
        if parts.next().is_some() {
            return None;
        }
        let subject = match role {
            "reader" => Subject::Grant(owner),
            "writer" => Subject::Intent(owner),
            _ => return None,
        };
        Some(Self { token, subject, nonce })
    }

    pub(super) fn is_reader(&self) -> bool {
        matches!(self.subject, Subject::Grant(_))
    }
}

impl fmt::Display for EntryName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Subject::Grant(owner) | Subject::Intent(owner)) = self.subject;
        let role = if self.is_reader() { "reader" } else { "writer" };
        write!(f, "{role}.{}.{owner}.{:016x}", self.token.file_name(), self.nonce)
    }
}

#[cfg(test)]
mod tests {
    use lock_core::OwnerId;

    use super::*;

    #[test]
    fn a_name_is_read_back_and_other_files_are_ignored() {
        for subject in [Subject::Grant, Subject::Intent] {
            let name = EntryName { token: Generation(7), subject: subject(OwnerId::random()), nonce: 255 };
            assert_eq!(EntryName::from_file_name(name.to_string().as_bytes()), Some(name));
            for other in [format!("{name}.bak"), format!("x{name}"), format!("{name}~"), "reader".to_owned()] {
                assert_eq!(EntryName::from_file_name(other.as_bytes()), None, "{other}");
            }
        }
    }
}
