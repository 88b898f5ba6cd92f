//! The stored format of a takeover mark.
//!
//! The mark of the lock `NAME` is the watermark `@takeover:NAME`, with the value `sequence * 1000 + delay`. An odd
//! sequence number means that the mark is open. The delay is encoded as three decimal digits `EMM`, which stand for
//! `MM * 10^E` milliseconds. A longer delay therefore has a higher value.
use std::time::Duration;

use crate::{LockName, Result};

/// The start of the name of each mark.
pub const PREFIX: &str = "@takeover:";

/// The number of values that the three digits of the delay can have.
const DELAY_VALUES: u64 = 1000;

pub(crate) fn name_for(lock: &LockName) -> Result<LockName> {
    LockName::new([PREFIX, lock.as_str()].concat())
}

pub(crate) fn is_mark(watermark: &LockName) -> bool {
    watermark.as_str().starts_with(PREFIX)
}

/// The value of a lock's watermark. A missing watermark reads as 0, which is a closed mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark(pub(crate) u64);

impl Mark {
    fn new(sequence: u64, delay: Duration) -> Self {
        Self(sequence * DELAY_VALUES + encode(delay))
    }

    pub(crate) fn sequence(self) -> u64 {
        self.0 / DELAY_VALUES
    }

    /// Returns whether a holder may still have a lease.
    pub(crate) fn is_open(self) -> bool {
        self.sequence() % 2 == 1
    }

    /// Returns for how long the lease of the last holder can outlast its grant.
    pub(crate) fn delay(self) -> Duration {
        let digits = self.0 % DELAY_VALUES;
        let mantissa = digits % 100;
        let exponent = (digits / 100) as u32;
        Duration::from_millis(mantissa * 10_u64.pow(exponent))
    }

    /// Returns the mark of the next holder, whose own delay is `delay`.
    pub(crate) fn opened(self, delay: Duration) -> Self {
        Self::new((self.sequence() + 1) | 1, delay)
    }

    /// Returns the mark that replaces this open mark when its holder releases the lock.
    pub(crate) fn closed(self) -> Self {
        Self::new(self.sequence() + 1, self.delay())
    }

    /// Combines the marks that two services store for one lock, whose sequence numbers need not be related. The result
    /// is open if either mark is, with the longest delay of the open ones. Its sequence number is not below theirs.
    pub(crate) fn merged(self, other: Self) -> Self {
        let highest = Self(self.0.max(other.0));
        let open_delays = [self, other].into_iter().filter(|mark| mark.is_open()).map(Self::delay);
        match open_delays.max() {
            Some(delay) => Self::new(highest.sequence() | 1, delay),
            None => highest,
        }
    }
}

/// Encodes `delay` as the digits `EMM`, rounding it up to two significant digits.
fn encode(delay: Duration) -> u64 {
    let mut digits = delay.as_nanos().div_ceil(1_000_000) as u64;
    let mut exponent = 0;
    while digits >= 100 {
        digits = digits.div_ceil(10);
        exponent += 1;
    }
    exponent * 100 + digits
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_stored_values_are_those_of_the_format() {
        let first = Mark(0).opened(SECOND * 30);
        assert_eq!([first.0, first.closed().0, first.closed().opened(SECOND).0], [1330, 2330, 3210]);
        assert_eq!(name_for(&LockName::new("a/b").unwrap()).unwrap().as_str(), "@takeover:a/b");
    }

    #[test]
    fn a_takeover_has_a_new_sequence_number_and_its_own_delay() {
        assert_eq!([SECOND, SECOND * 60].map(|delay| Mark(1330).opened(delay).0), [3210, 3360]);
    }

    #[test]
    fn a_delay_is_rounded_up_by_at_most_a_tenth_and_keeps_its_order() {
        let mut last = 0;
        for micros in (10_000..3_000_000).step_by(700).chain((3..=86_400).map(|seconds| seconds * 1_000_000)) {
            let delay = Duration::from_micros(micros);
            let mark = Mark(0).opened(delay);
            assert!((delay..=delay * 11 / 10).contains(&mark.delay()), "{delay:?}: {mark:?}");
            assert!(mark.is_open() && mark.0 >= last, "{delay:?}: {mark:?}");
            last = mark.0;
        }
    }
}
