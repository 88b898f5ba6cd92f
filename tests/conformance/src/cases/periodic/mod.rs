//! Cases for watermarks, and for periodic jobs, which use a watermark to run only once per period.

pub(super) mod once_per_period;
pub(super) mod processes;
pub(super) mod watermarks;
