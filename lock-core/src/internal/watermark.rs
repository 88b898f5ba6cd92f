use crate::{Error, ErrorKind, FencingToken, LockName, Result};

/// Parses a watermark that is stored as decimal digits.
///
/// # Errors
///
/// [`Denied`](ErrorKind::Denied) for any other value, and for a number of 2^53 or more.
pub fn parse_watermark(name: &LockName, stored: &[u8]) -> Result<u64> {
    let digits = str::from_utf8(stored).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    let value = digits.and_then(|digits| digits.parse().ok()).filter(|value| *value <= FencingToken::MAX.as_u64());
    value.ok_or_else(|| {
        let message = format!("the watermark of {name:?} is not a valid number; delete it with `lockctl reset`");
        Error::new(ErrorKind::Denied, message)
    })
}
