//! The report that `--report FILE` writes.
use lock_core::Capabilities;
use serde::Serialize;

use crate::suite::failure::Outcome;
use crate::suite::results::{CaseResult, Results};
use crate::{Case, Suite};

#[derive(Serialize)]
struct Report<'a> {
    suite: SuiteReport,
    backend: BackendReport<'a>,
    /// How the skips differ from the expected ones, or null if they match.
    unexpected_skips: Option<String>,
    cases: Vec<CaseReport>,
}

#[derive(Serialize)]
struct SuiteReport {
    name: &'static str,
    release: &'static str,
    version: u32,
    strict: bool,
}

#[derive(Serialize)]
struct BackendReport<'a> {
    name: &'a str,
    /// Null if the service was unavailable.
    capabilities: Option<Capabilities>,
    /// Why the service was unavailable.
    unavailable: Option<String>,
}

#[derive(Serialize)]
struct CaseReport {
    name: String,
    since: u32,
    outcome: &'static str,
    /// Why the case did not pass, or null if it passed.
    reason: Option<String>,
    seconds: Option<f64>,
    /// How many times the case was attempted, or 0 if it did not run.
    attempts: usize,
    /// Why each attempt before the last one failed.
    retries: Vec<String>,
}

/// Returns one report for a single suite, or an array of reports for several.
pub(super) fn render(runs: &[(&Suite, &Results)]) -> String {
    let reports = Vec::from_iter(runs.iter().map(|(suite, results)| Report::new(suite, results)));
    let json = match &reports[..] {
        [one] => serde_json::to_string_pretty(one),
        all => serde_json::to_string_pretty(all),
    };
    json.expect("the report has only string keys") + "\n"
}

impl<'a> Report<'a> {
    fn new(suite: &'a Suite, results: &Results) -> Self {
        let results = results.cases();
        let result_of = |name: String| results.iter().find(|result| result.name == name);
        let (capabilities, unavailable) = match suite.capabilities() {
            Ok(capabilities) => (Some(capabilities), None),
            Err(reason) => (None, Some(reason)),
        };
        Self {
            suite: SuiteReport {
                name: env!("CARGO_PKG_NAME"),
                release: env!("CARGO_PKG_VERSION"),
                version: suite.version,
                strict: suite.is_strict,
            },
            backend: BackendReport { name: &suite.name, capabilities, unavailable },
            unexpected_skips: match suite.check_skips() {
                Outcome::Failed(failure) => Some(failure.message),
                _ => None,
            },
            cases: suite.cases().map(|case| CaseReport::new(case, result_of(case.name()))).collect(),
        }
    }
}

impl CaseReport {
    fn new(case: &Case, result: Option<&CaseResult>) -> Self {
        let (outcome, reason) = match result.map(|result| &result.outcome) {
            Some(Outcome::Passed) => ("passed", None),
            Some(Outcome::Skipped(reason)) => ("skipped", Some(reason.clone())),
            Some(Outcome::Unavailable(reason)) => ("unavailable", Some(reason.clone())),
            Some(Outcome::Failed(failure)) => ("failed", Some(failure.to_string())),
            None => ("skipped", Some("not selected".to_owned())),
        };
        Self {
            name: case.name(),
            since: case.since(),
            outcome,
            reason,
            seconds: result.map(|result| result.duration.as_secs_f64()),
            attempts: result.map_or(0, CaseResult::attempts),
            retries: result.iter().flat_map(|result| &result.retries).map(|retry| retry.message.clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use lock_core::MemoryBackend;

    use super::*;
    use crate::cases;
    use crate::suite::failure::{Evidence, Failure};

    #[test]
    fn the_report_has_each_outcome_with_its_reason() {
        let store = MemoryBackend::new();
        let suite = Suite::new("memory", move || store.clone());
        let results = Results::default();
        let mut cases = cases::all();
        let mut next = |outcome: Outcome| results.record(&cases.next().unwrap().name(), 1, |_| outcome);
        next(Outcome::Passed);
        next(Outcome::Skipped("needs more".to_owned()));
        next(Outcome::Failed(Failure::new(Evidence::Answer, "a wrong answer".to_owned())));
        let json = serde_json::to_value(Report::new(&suite, &results)).unwrap();
        assert_eq!(json["suite"]["version"], 1);
        assert_eq!(json["backend"]["name"], "memory");
        assert_eq!(json["backend"]["capabilities"]["order"], "fifo");
        assert_eq!(json["backend"]["unavailable"], serde_json::Value::Null);
        assert_eq!(json["unexpected_skips"], serde_json::Value::Null);
        let outcome_of = |number: usize| (&json["cases"][number]["outcome"], &json["cases"][number]["reason"]);
        assert_eq!(outcome_of(0), (&"passed".into(), &serde_json::Value::Null));
        assert_eq!(outcome_of(1), (&"skipped".into(), &"needs more".into()));
        assert_eq!(outcome_of(2), (&"failed".into(), &"a wrong answer".into()));
        assert_eq!(outcome_of(3), (&"skipped".into(), &"not selected".into()));
    }

    #[test]
    fn an_unavailable_service_is_reported() {
        let suite = Suite::starting("there", || Err::<fn() -> MemoryBackend, _>("no server on port 1"));
        let json = serde_json::to_value(Report::new(&suite, &Results::default())).unwrap();
        assert_eq!(json["backend"]["unavailable"], "there is not available: no server on port 1");
        assert_eq!(json["backend"]["capabilities"], serde_json::Value::Null);
    }
}
