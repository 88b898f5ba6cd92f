//! Functions for lockctl. They are not part of the stable API, and may change in any release.
use crate::Suite;

/// Adds the line `hint` to the summary of a run that has skipped cases for lack of
/// [`Service::with_link`](crate::Service::with_link).
#[must_use]
pub fn with_link_hint(mut suite: Suite, hint: &'static str) -> Suite {
    suite.link_hint = Some(hint);
    suite
}
