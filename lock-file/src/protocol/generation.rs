use std::fmt;

use lock_core::{FencingToken, Result};

/// The number of a record of one lock, and the name of its file. A grant's generation is its fencing token.
///
/// Generation 0 is never granted. It is the free record with which a new lock begins, so that even the first grant has
/// a predecessor for the protocol to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Generation(pub(crate) u64);

/// The length of a record's file name. The largest token has this many digits, so the zero-padded names sort in numeric
/// order.
const DIGITS: usize = 16;

/// How many tokens are reserved by one sync. At most this many are skipped after a reboot.
const RESERVED: u64 = 1000;

impl Generation {
    pub(crate) const FIRST: Self = Self(0);

    pub(crate) const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the last token of the reserved range that begins with this generation.
    pub(crate) const fn last_reserved(self) -> Self {
        Self(self.0.saturating_add(RESERVED))
    }

    /// Returns the number of the generation.
    pub(crate) const fn as_u64(self) -> u64 {
        self.0
    }

    /// Returns the fencing token, or an `Unexpected` error if the tokens are exhausted.
    pub(crate) fn token(self) -> Result<FencingToken> {
        FencingToken::new(self.0)
    }

    /// Fails if this generation is not a valid fencing token.
    pub(crate) fn check_is_token(self) -> Result<()> {
        self.token().map(drop)
    }

    pub(crate) fn file_name(self) -> String {
        format!("{:0DIGITS$}", self.0)
    }

    /// Parses the name of a record's file. Returns `None` for any other name.
    pub(crate) fn from_file_name(name: &[u8]) -> Option<Self> {
        let digits = str::from_utf8(name).ok()?;
        if digits.len() != DIGITS || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let number = digits.parse().ok()?;
        if number > FencingToken::MAX.as_u64() {
            return None;
        }
        Some(Self(number))
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_read_back_and_sort_by_size() {
        let numbers = [0, 1, 9, 10, FencingToken::MAX.as_u64()].map(Generation);
        for generation in numbers {
            assert_eq!(Generation::from_file_name(generation.file_name().as_bytes()), Some(generation));
        }
        assert!(numbers.map(Generation::file_name).is_sorted());
    }

    #[test]
    fn other_file_names_are_no_generations() {
        let too_large = (FencingToken::MAX.as_u64() + 1).to_string();
        for name in ["", ".", "..", "1", "00000000000000001", "+000000000000001", "000000000000000x", &too_large] {
            assert_eq!(Generation::from_file_name(name.as_bytes()), None, "{name}");
        }
        assert_eq!(Generation::from_file_name(b"\xff"), None);
    }
}
