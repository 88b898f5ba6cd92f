//! The suite on an operator's own service.

use lock_conformance::Need;

use crate::support::{Locks, done};

#[tokio::test]
async fn the_suite_runs_on_a_service_that_is_there() {
    let locks = Locks::new();
    locks.conform().await;
    let names = done(&mut locks.lockctl(&["conformance", "names_that"])).await;
    assert_eq!(names.status, Some(0), "{names:?}");
    // An application on the same service may have a lock with a short name.
    assert!(names.stdout.contains("ignored (needs a dedicated service)"), "{names:?}");
    // The suite has released all its locks.
    assert_eq!(locks.json(&["list", "--json"]).await, serde_json::json!([]));
    let skipped = done(&mut locks.lockctl(&["conformance", "tokens_rise_over_a_restart"])).await;
    assert_eq!(skipped.status, Some(0), "{skipped:?}");
    assert!(skipped.stdout.contains("ignored (needs to restart the service, which lockctl never does)"), "{skipped:?}");
}

#[tokio::test]
async fn a_skip_reason_names_no_rust_api() {
    let lacks_a_hook = |need: &Need| matches!(need, Need::Evict | Need::Look | Need::Link | Need::Restart);
    let others = lock_conformance::cases().filter(|case| !case.needs().iter().any(lacks_a_hook));
    let locks = Locks::new();
    let mut suite = locks.lockctl(&["conformance", "--suite", "latest", "--", "--exact"]);
    let skipped = done(suite.args(others.map(|case| format!("--skip={}", case.name())))).await;
    let reasons = Vec::from_iter(skipped.stdout.lines().filter_map(|line| line.split_once("ignored (")));
    assert!(skipped.stdout.contains(" 0 passed; 0 failed") && !reasons.is_empty(), "{skipped:?}");
    assert_eq!(reasons.iter().find(|(_, reason)| reason.contains("::")), None);
}

#[tokio::test]
async fn from_version_9_on_a_junit_test_is_not_named_after_the_address() {
    for (version, has_address) in [("8", true), ("9", false)] {
        let locks = Locks::new();
        let xml = locks.path("report.xml").display().to_string();
        done(&mut locks.lockctl(&["conformance", "a_second_owner_is_refused", "--suite", version, "--junit", &xml]))
            .await;
        let report = std::fs::read_to_string(&xml).unwrap();
        assert_eq!(report.contains(r#"classname="file:/"#), has_address, "{report}");
        assert_eq!(report.contains(r#"<testsuite name="file""#), !has_address, "{report}");
        assert_eq!(report.contains(r#"classname="file""#), !has_address, "{report}");
    }
}

#[tokio::test]
async fn a_service_that_is_not_there_is_one_line_and_no_hundred_failures() {
    let absent = done(&mut Locks::new().lockctl(&["conformance", "--url", "file:/proc/no/such"])).await;
    assert!(absent.status != Some(0) && absent.stdout.is_empty(), "{absent:?}");
    assert_eq!(absent.stderr.lines().count(), 1, "{absent:?}");
}

#[tokio::test]
async fn options_behind_two_dashes_are_the_test_runners() {
    let list = done(&mut Locks::new().lockctl(&["conformance", "1_exclusion", "--", "--list"])).await;
    assert_eq!(list.status, Some(0), "{list:?}");
    assert!(list.stdout.lines().count() > 2 && list.stdout.starts_with("1_exclusion::"), "{list:?}");
}

#[tokio::test]
async fn the_default_says_what_it_left_out_and_latest_runs_it() {
    const CASE: &str = "semaphores::all_permits_are_granted_and_no_more";
    let locks = Locks::new();
    let default = done(&mut locks.lockctl(&["conformance", CASE])).await;
    let last = "Suite version 1 left out 1 newer case (semaphores). To include them, pass --suite latest.\n";
    assert!(default.status == Some(0) && default.stdout.ends_with(last), "{default:?}");

    let [json, xml] = ["report.json", "new/report.xml"].map(|name| locks.path(name).display().to_string());
    let args = ["conformance", CASE, "--suite", "latest", "--strict", "--report", &json, "--junit", &xml];
    let latest = done(&mut locks.lockctl(&args)).await;
    assert!(latest.stdout.contains(" 1 passed;") && !latest.stdout.contains("left out"), "{latest:?}");
    let report: serde_json::Value = serde_json::from_slice(&std::fs::read(json).unwrap()).unwrap();
    assert_eq!(report["suite"]["version"], lock_conformance::Suite::VERSION);
    assert_eq!(report["suite"]["strict"], true);
    assert!(std::fs::read_to_string(&xml).unwrap().contains(&format!(r#"name="{CASE}""#)));

    done(&mut locks.lockctl(&["conformance", "--url", "file:/proc/no/such", "--junit", &xml])).await;
    assert!(!locks.path("new/report.xml").exists(), "the report of an earlier run is left");

    for version in ["0", "99", "newest"] {
        let refused = done(&mut locks.lockctl(&["conformance", "--suite", version])).await;
        assert!(refused.status == Some(64) && refused.stderr.contains("or latest"), "{refused:?}");
    }
}
