use std::collections::BTreeSet;

use crate::{Error, ErrorKind, FencingToken, LockName, Page, Result};

/// Returns the `names` that sort after `after`, in order and without duplicates. The result is a single, final page.
pub fn names_after(names: impl IntoIterator<Item = LockName>, after: Option<&LockName>) -> Page<LockName> {
    let names = names.into_iter().filter(|name| after.is_none_or(|after| name > after));
    Page::last(BTreeSet::from_iter(names).into_iter().collect())
}

/// Parses a watermark that is stored as decimal digits.
///
/// # Errors
///
/// [`Denied`](ErrorKind::Denied) for any other value, and for a number of 2^53 or more.
pub fn parse_watermark(name: &LockName, stored: &[u8]) -> Result<u64> {
    let invalid = || {
        let message = format!("the watermark of {name:?} is not a valid number; delete it with `lockctl reset`");
        Error::new(ErrorKind::Denied, message)
    };
    if !stored.iter().all(u8::is_ascii_digit) {
        return Err(invalid());
    }
    let digits = str::from_utf8(stored).map_err(|_| invalid())?;
    match digits.parse::<u64>() {
        Ok(value) if value <= FencingToken::MAX.as_u64() => Ok(value),
        _ => Err(invalid()),
    }
}
