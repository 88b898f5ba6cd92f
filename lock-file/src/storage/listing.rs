//! Lists a small directory of numbered files, in which clients add a file with a higher number and then remove the
//! lower ones.
use lock_core::{Error, ErrorKind, Result};

use crate::platform::LISTS_ATOMICALLY;

/// How many times a listing is repeated, at most, in search of two consecutive listings that agree.
const MAX_LISTINGS: usize = 64;

/// Lists a directory. On Linux, the result is a snapshot. On macOS it is not, but it is very unlikely to have missed
/// the highest file.
pub(super) fn list_consistently<T: PartialEq>(mut list: impl FnMut() -> Result<T>) -> Result<T> {
    if LISTS_ATOMICALLY { list() } else { until_stable(list) }
}

/// Repeats `list` until two consecutive results agree. A single listing can miss both a new file and the file that it
/// replaces.
fn until_stable<T: PartialEq>(mut list: impl FnMut() -> Result<T>) -> Result<T> {
    let mut previous = list()?;
    for _ in 0..MAX_LISTINGS {
        let current = list()?;
        if current == previous {
            return Ok(current);
        }
        previous = current;
    }
    Err(Error::new(ErrorKind::Unavailable, format!("the directory changed {MAX_LISTINGS} times in one read; retry")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_counts_only_if_the_next_one_agrees() {
        let mut listings = [vec![], vec![2], vec![2]].into_iter();
        assert_eq!(until_stable(|| Ok(listings.next().unwrap())).unwrap(), [2]);
        let mut values = 0..;
        assert_eq!(until_stable(|| Ok(values.next())).unwrap_err().kind(), ErrorKind::Unavailable);
    }
}
