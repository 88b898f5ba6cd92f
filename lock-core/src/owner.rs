use std::fmt;
use std::str::FromStr;

use crate::{Error, ErrorKind, Result};

/// The random 128-bit ID of one acquisition. It is generated before the first request is sent.
///
/// The service checks it on every extension and release, so that a client cannot release another owner's lock. Each
/// acquisition has a different owner, even within one client or task, so locks are not re-entrant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OwnerId(u128);

impl OwnerId {
    /// Generates an ID from the operating system's random source, so IDs are unique even immediately after a fork.
    ///
    /// # Panics
    ///
    /// Panics if the operating system cannot provide random bytes, because predictable owner IDs would make locks
    /// unsafe.
    pub fn random() -> Self {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).expect("cannot get random bytes from the OS");
        Self(u128::from_le_bytes(bytes))
    }

    /// Generates a batch of IDs in the time that it takes to generate one. A batch must be discarded after a fork,
    /// since the parent and the child would otherwise use the same IDs.
    pub(crate) fn random_many() -> [Self; 32] {
        let mut bytes = [[0; 16]; 32];
        getrandom::fill(bytes.as_flattened_mut()).expect("cannot get random bytes from the OS");
        bytes.map(|bytes| Self(u128::from_le_bytes(bytes)))
    }

    /// Returns a second ID that follows from this one, for a claim that belongs to this owner's claim.
    pub(crate) const fn companion(self) -> Self {
        Self(!self.0)
    }

    /// Returns the ID as an integer.
    pub const fn as_u128(self) -> u128 {
        self.0
    }
}

impl fmt::Debug for OwnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Formats the ID as 32 hexadecimal digits.
impl fmt::Display for OwnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The digits are written by hand, because an owner is formatted for every request and `{:032x}` is several
        // times slower.
        const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";
        let mut digits = [0; 32];
        let (pairs, _) = digits.as_chunks_mut();
        for (pair, byte) in pairs.iter_mut().zip(self.0.to_be_bytes()) {
            *pair = [HEX_DIGITS[usize::from(byte >> 4)], HEX_DIGITS[usize::from(byte & 0x0f)]];
        }
        f.write_str(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for OwnerId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let invalid =
            || Error::new(ErrorKind::Unexpected, format!("invalid owner ID {text:?}: expected 32 hexadecimal digits"));
        // `from_str_radix` would accept a leading plus sign.
        if text.len() != 32 || text.starts_with('+') {
            return Err(invalid());
        }
        u128::from_str_radix(text, 16).map(Self).map_err(|_| invalid())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_survives_text() {
        let owner = OwnerId::random();
        assert_eq!(owner.to_string().parse::<OwnerId>().unwrap(), owner);
        assert_eq!(owner.to_string(), format!("{:032x}", owner.as_u128()));
        assert_ne!(owner, OwnerId::random());
    }

    #[test]
    fn owners_that_are_drawn_together_differ() {
        let owners = OwnerId::random_many().into_iter().chain(OwnerId::random_many());
        assert_eq!(owners.collect::<std::collections::HashSet<_>>().len(), 64);
    }

    #[test]
    fn other_text_is_refused() {
        for text in ["", "0", "+0000000000000000000000000000001", &"g".repeat(32)] {
            assert!(text.parse::<OwnerId>().is_err(), "{text}");
        }
    }
}
