use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use crate::base::excerpt;
use crate::{Error, ErrorKind, Result};

/// A number that increases with every grant of a lock.
///
/// Send it with every write to the protected resource, and make the resource reject any token lower than the highest
/// one that it has seen. This stops stale writes from a holder that has lost its lock without noticing. The conditions
/// under which tokens keep increasing depend on the backend: see [`Fencing`](crate::Fencing). Tokens from different
/// backends or for different names are not comparable.
///
/// Tokens range from 1 to 2^53 - 1, so they are represented exactly in JSON, Lua and signed 64-bit database columns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(try_from = "u64", into = "u64"))]
pub struct FencingToken(NonZeroU64);

impl FencingToken {
    /// The largest token, 2^53 - 1. Lua scripts in Redis store every number as a double, and this is the largest safe
    /// integer in a double.
    pub const MAX: Self = Self(NonZeroU64::new((1 << 53) - 1).expect("not zero"));

    /// Creates a token from a number that a service returned.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Unexpected`] if `token` is 0 or greater than [`MAX`](Self::MAX).
    pub fn new(token: u64) -> Result<Self> {
        match NonZeroU64::new(token) {
            Some(number) if token <= Self::MAX.as_u64() => Ok(Self(number)),
            _ => {
                let message = format!("invalid fencing token {token}: expected 1 to {}", Self::MAX);
                Err(Error::new(ErrorKind::Unexpected, message))
            }
        }
    }

    /// Checks that this token is greater than `above`, the highest token seen so far.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::TokenRegression`] if it is not. The service may have lost data or been restored from a backup.
    pub fn check_rise(self, above: Option<Self>) -> Result<()> {
        let Some(above) = above else { return Ok(()) };
        if self > above {
            return Ok(());
        }
        let message = format!(
            "fencing token went backwards (got {self}, already saw {above}); the service may have lost data or been \
             restored from a backup"
        );
        Err(Error::new(ErrorKind::TokenRegression, message))
    }

    /// Returns the token as an unsigned integer.
    pub const fn as_u64(self) -> u64 {
        self.0.get()
    }

    /// Returns the token as a signed integer, for SQL.
    pub const fn as_i64(self) -> i64 {
        self.as_u64().cast_signed()
    }

    /// Returns the token zero-padded to 20 digits, so that string order matches numeric order. Use it with stores that
    /// can only compare strings.
    pub fn to_padded(self) -> String {
        format!("{:020}", self.as_u64())
    }
}

impl fmt::Debug for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl FromStr for FencingToken {
    type Err = Error;

    fn from_str(token: &str) -> Result<Self> {
        let number = token.parse().map_err(|_| {
            Error::new(
                ErrorKind::Unexpected,
                format!("invalid fencing token \"{}\": expected a whole number", excerpt(token)),
            )
        })?;
        Self::new(number)
    }
}

impl TryFrom<u64> for FencingToken {
    type Error = Error;

    fn try_from(token: u64) -> Result<Self> {
        Self::new(token)
    }
}

impl From<FencingToken> for u64 {
    fn from(token: FencingToken) -> Self {
        token.as_u64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lies_between_one_and_two_to_the_53() {
        assert_eq!(FencingToken::new(1).unwrap().as_u64(), 1);
        assert_eq!(FencingToken::new((1 << 53) - 1).unwrap(), FencingToken::MAX);
        for wrong in [0, 1 << 53, u64::MAX] {
            assert_eq!(FencingToken::new(wrong).unwrap_err().kind(), ErrorKind::Unexpected);
        }
    }

    #[test]
    fn padded_tokens_sort_as_text() {
        let [small, large] = [9, 10].map(|n| FencingToken::new(n).unwrap().to_padded());
        assert!(small < large);
        assert_eq!(large.len(), 20);
        assert_eq!(large.parse::<FencingToken>().unwrap().as_i64(), 10);
    }

    #[test]
    fn text_that_is_no_token_is_refused() {
        for text in ["", "-1", "1.5", "x", "0"] {
            assert!(text.parse::<FencingToken>().is_err(), "{text}");
        }
    }

    #[cfg(feature = "serde")]
    #[test]
    fn json_holds_the_plain_number() {
        let token: FencingToken = serde_json::from_str("7").unwrap();
        assert_eq!(serde_json::to_string(&token).unwrap(), "7");
        assert!(serde_json::from_str::<FencingToken>("0").is_err());
    }
}
