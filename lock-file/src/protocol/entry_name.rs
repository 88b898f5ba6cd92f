//! The names of entries.
//!
//! An entry is a record outside the chain of generations. It describes one reader or one waiting writer.

use std::fmt;

use super::generation::Generation;
use crate::liveness::life_file::Subject;

/// `reader.<token>.<owner>.<nonce>`, or the same with `writer` and token 0. Names sort by token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct EntryName {
    pub(crate) token: Generation,
    pub(crate) subject: Subject,
    /// Keeps a client that removes a dead entry from removing the same owner's next one.
    pub(crate) nonce: u64,
}

impl EntryName {
    /// Returns `None` for a file that is not an entry.
    pub(crate) fn of_file(name: &[u8]) -> Option<Self> {
        let name = str::from_utf8(name).ok()?;
        let mut parts = name.split('.');
        let subject = match parts.next()? {
            "reader" => Subject::Grant,
            "writer" => Subject::Intent,
            _ => return None,
        };
        let token = Generation::of_file(parts.next()?.as_bytes())?;
        let subject = subject(parts.next()?.parse().ok()?);
        let nonce = u64::from_str_radix(parts.next()?, 16).ok()?;
        parts.next().is_none().then_some(Self { token, subject, nonce })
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
            assert_eq!(EntryName::of_file(name.to_string().as_bytes()), Some(name));
            for other in [format!("{name}.bak"), format!("x{name}"), format!("{name}~"), "reader".to_owned()] {
                assert_eq!(EntryName::of_file(other.as_bytes()), None, "{other}");
            }
        }
    }
}
