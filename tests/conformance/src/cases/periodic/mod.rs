//! Cases for watermarks, and for the jobs that they limit to one run per period.

pub(super) mod once_per_period;
pub(super) mod processes;
pub(super) mod watermarks;
