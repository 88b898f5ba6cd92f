//! Intervals on the host's clock.
use std::time::Duration;

use lock_core::BootTime;

/// The end of a span that has not ended.
pub(crate) const NEVER: BootTime = BootTime::from_boot(Duration::MAX);

/// A time interval that includes both of its ends. Spans are ordered by their start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub(crate) start: BootTime,
    pub(crate) end: BootTime,
}

impl Span {
    pub(crate) fn new(start: BootTime, end: BootTime) -> Self {
        Self { start, end }
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.start <= other.end && other.start <= self.end
    }
}
