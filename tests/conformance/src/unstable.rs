//! Functions for lockctl. They are not part of the stable API, and may change in any release.
use crate::Suite;

/// Adds the line `hint` to the summary of a run if any case was skipped because the service has no
/// [`Service::with_link`](crate::Service::with_link) hook.
#[must_use]
pub fn with_link_hint(mut suite: Suite, hint: &'static str) -> Suite {
    suite.link_hint = Some(hint);
    suite
}
