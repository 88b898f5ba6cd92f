//! Compares the cases that a backend skips with those that its suite expects it to skip.
use crate::suite::failure::{Evidence, Failure, Outcome};
use crate::suite::former_names::{REMOVED, updated};
use crate::{Suite, cases};

/// Cases that a backend may skip without listing them in its expected skips. This keeps the lists that were written for
/// earlier releases valid.
///
/// A backend that loses a capability by accident is still caught: other cases need the same capabilities, and those
/// cases would be skipped unexpectedly.
const OPTIONAL_SKIPS: [&str; 3] = [
    "watching::a_watch_whose_connection_broke_does_not_sleep_on",
    "watching::an_idle_watch_still_notifies_a_waiter",
    "watching::an_idle_watch_still_notifies_a_holder",
];

impl Suite {
    /// Returns the expected skips, unless this suite does not check them.
    pub(crate) fn checked_skips(&self) -> Option<&[String]> {
        if self.is_in_use { None } else { self.expected_skips.as_deref() }
    }

    /// Checks that the skipped cases are exactly the expected ones.
    pub(crate) fn check_skips(&self) -> Outcome {
        let Some(expected) = self.checked_skips() else { return Outcome::Passed };
        let mut expected: Vec<String> = expected.iter().map(|entry| updated(entry)).collect();
        expected.retain(|entry| !REMOVED.contains(&entry.as_str()));
        // Ignore entries for cases of later suite versions. A user may have derived the expected skips from the list of
        // all cases, which includes those cases.
        expected.retain(|entry| !cases::all().any(|case| case.since > self.version && case.name() == *entry));
        let mut problems = Vec::new();
        let mut skipped = Vec::new();
        let checked = self.with_environment(|environment| {
            for case in cases::all().filter(|case| case.since <= self.version) {
                let name = case.name();
                let is_expected = expected.contains(&name);
                expected.retain(|entry| *entry != name);
                if let Some(reason) = case.backend_skip_reason(environment) {
                    skipped.push(format!("{name:?},"));
                    if !is_expected && !OPTIONAL_SKIPS.contains(&name.as_str()) {
                        problems.push(format!("{name:?} is skipped unexpectedly: it {reason}"));
                    }
                } else if is_expected {
                    problems.push(format!("{name:?} is an expected skip, but is not skipped"));
                }
            }
        });
        if let Err(reason) = checked {
            return Outcome::Unavailable(reason);
        }
        // The loop has removed every entry that names a case, so the remaining entries name cases that do not exist.
        problems.extend(expected.iter().map(|entry| format!("{entry:?} is an expected skip, but no such case exists")));
        if problems.is_empty() {
            return Outcome::Passed;
        }
        let message = format!(
            "the cases that {} skips differ from the expected skips; fix the backend's capabilities or update \
             Suite::with_expected_skips:\n  {}\ncurrently skipped:\n  {}",
            self.name,
            problems.join("\n  "),
            skipped.join("\n  "),
        );
        Outcome::Failed(Failure::new(Evidence::Answer, message))
    }
}

#[cfg(test)]
mod tests {
    use lock_core::MemoryBackend;

    use super::*;
    use crate::suite::tests::message;

    #[test]
    fn the_expected_skips_are_compared_both_ways() {
        assert!(matches!(suite().check_skips(), Outcome::Passed));
        let not_skipped = "7_no_trace::waiters_are_served_in_order";
        let problems = message(suite().with_expected_skips([not_skipped, "no::such_case"]).check_skips());
        assert!(problems.contains(&format!("{not_skipped:?} is an expected skip, but is not skipped")), "{problems}");
        assert!(problems.contains("\"no::such_case\" is an expected skip, but no such case exists"), "{problems}");
    }

    fn suite() -> Suite {
        Suite::new("memory", MemoryBackend::new)
    }
}
