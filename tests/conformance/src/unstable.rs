//! Functions for lockctl. They are not part of the stable API, and may change in any release.
use crate::{Need, Suite};

/// Replaces the reason for which a case with this need is skipped. The reason must start with "needs".
#[must_use]
pub fn with_skip_reason(mut suite: Suite, need: Need, reason: &'static str) -> Suite {
    suite.skip_reasons.push((need, reason));
    suite
}

/// Sets the suite's name in JUnit reports from suite version 9 on, for a suite whose own name varies between runs.
#[must_use]
pub fn with_stable_name(mut suite: Suite, name: String) -> Suite {
    suite.stable_name = Some(name);
    suite
}
