use std::collections::BTreeSet;

use crate::{Error, ErrorKind, FencingToken, LockName, Page, Result};

/// Returns the distinct `names` that follow `after`, as the only page of a listing.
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
    let digits = str::from_utf8(stored).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    let value = digits.and_then(|digits| digits.parse().ok()).filter(|value| *value <= FencingToken::MAX.as_u64());
    value.ok_or_else(|| {
        let message = format!("the watermark of {name:?} is not a valid number; delete it with `lockctl reset`");
        Error::new(ErrorKind::Denied, message)
    })
}
