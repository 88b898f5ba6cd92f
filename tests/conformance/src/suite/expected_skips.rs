use crate::suite::failure::{Evidence, Failure, Outcome};
use crate::suite::former_names::{REMOVED, updated};
use crate::{Suite, cases};

/// Version 1 was released both with and without this case, so its skip needs no pin. Other cases need the same
/// capability, and their pins detect its loss.
const OPTIONAL_PIN: &str = "watching::a_watch_whose_connection_broke_does_not_sleep_on";

impl Suite {
    /// Whether exactly those cases are skipped that were pinned.
    pub(crate) fn check_skips(&self) -> Outcome {
        if self.is_in_use {
            return Outcome::Passed;
        }
        let mut pinned: Vec<String> = self.expected_skips.iter().map(|pin| updated(pin)).collect();
        pinned.retain(|pin| !REMOVED.contains(&pin.as_str()));
        // Pins can be derived from the list of cases, which includes those of later versions.
        pinned.retain(|pin| !cases::all().any(|case| case.since > self.version && case.name() == *pin));
        let checked = self.offers(|offer| {
            let (mut wrong, mut skipped) = (Vec::new(), Vec::new());
            for case in cases::all().filter(|case| case.since <= self.version) {
                let name = case.name();
                let before = pinned.len();
                pinned.retain(|pin| *pin != name);
                let reason = case.skipped_by_backend(offer);
                if reason.is_some() {
                    skipped.push(format!("{name:?},"));
                }
                match (reason, pinned.len() < before) {
                    (Some(reason), false) if name != OPTIONAL_PIN => {
                        wrong.push(format!("{name:?} is skipped unexpectedly: it {reason}"));
                    }
                    (None, true) => wrong.push(format!("{name:?} is an expected skip, but is not skipped")),
                    _ => {}
                }
            }
            (wrong, skipped)
        });
        let (mut wrong, skipped) = match checked {
            Ok(checked) => checked,
            Err(reason) => return Outcome::Unavailable(reason),
        };
        wrong.extend(pinned.iter().map(|pin| format!("{pin:?} is an expected skip, but no such case exists")));
        if wrong.is_empty() {
            return Outcome::Passed;
        }
        let message = format!(
            "the cases that {} skips differ from the expected skips; fix the backend's capabilities or update \
             Suite::with_expected_skips:\n  {}\ncurrently skipped:\n  {}",
            self.name,
            wrong.join("\n  "),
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
        let runs = "7_no_trace::waiters_are_served_in_order";
        let wrong = message(suite().with_expected_skips([runs, "no::such_case"]).check_skips());
        assert!(wrong.contains(&format!("{runs:?} is an expected skip, but is not skipped")), "{wrong}");
        assert!(wrong.contains("\"no::such_case\" is an expected skip, but no such case exists"), "{wrong}");
    }

    fn suite() -> Suite {
        Suite::new("memory", MemoryBackend::new)
    }
}
