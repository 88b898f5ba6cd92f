//! Tests how the suite skips, retries and fails cases.
use std::time::Duration;

use lock_core::MemoryBackend;

use super::*;
use crate::suite::failure::{Evidence, too_slow};
use crate::{Need, Trial};

fn memory() -> Suite {
    let store = MemoryBackend::new();
    Suite::new("memory", move || store.clone())
}

fn case(needs: &'static [Need], body: crate::suite::case::Body) -> Case {
    Case { group: "test", function: "a_case", since: 1, needs, body }
}

pub(super) fn message(outcome: Outcome) -> String {
    match outcome {
        Outcome::Failed(failure) => failure.message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_case_of_a_later_version_is_skipped_unless_that_version_is_selected() {
    let newer = Case { since: 2, ..case(&[], |_| Box::pin(async {})) };
    match memory().outcome(&newer) {
        Outcome::Skipped(reason) => assert_eq!(reason, "needs suite version 2, but this run uses version 1"),
        other => panic!("{other:?}"),
    }
    assert!(matches!(memory().with_version(2).outcome(&newer), Outcome::Passed));
}

#[test]
fn a_degraded_service_skips_only_the_cases_that_need_all_servers() {
    let healthy = memory().with_version(Suite::VERSION);
    let degraded = memory().with_version(Suite::VERSION).with_degraded_service();
    let affected = crate::cases().filter(|case| degraded.skip_reason(case) != healthy.skip_reason(case));
    let mut names: Vec<_> = affected.map(Case::name).collect();
    names.sort();
    assert_eq!(names, super::CASES_FOR_ALL_SERVERS);
}

#[test]
fn a_case_that_needs_a_hook_is_skipped_without_it() {
    let needs_a_hook = case(&[Need::Evict], |_| Box::pin(async {}));
    match memory().outcome(&needs_a_hook) {
        Outcome::Skipped(reason) => assert_eq!(reason, "needs the hook Service::with_evict"),
        other => panic!("{other:?}"),
    }
    let service = Service::new(MemoryBackend::new).with_evict(|_| async {});
    assert!(matches!(Suite::new("memory", service).outcome(&needs_a_hook), Outcome::Passed));
}

#[test]
fn an_incomplete_configuration_for_processes_fails_instead_of_skipping() {
    let any = case(&[Need::Processes], |_| Box::pin(async {}));
    let without_address = memory().with_processes(|_| MemoryBackend::new());
    let error = message(without_address.outcome(&any));
    assert!(error.contains("Suite::with_processes needs Service::with_address"), "{error}");
    let without_processes = Suite::new("memory", Service::new(MemoryBackend::new).with_address("here"));
    let error = message(without_processes.outcome(&any));
    assert!(error.contains("Service::with_address needs Suite::with_processes"), "{error}");
    assert!(matches!(memory().outcome(&any), Outcome::Skipped(_)));
}

#[test]
fn paused_time_advances_automatically() {
    let suite = Suite::starting("memory", || Ok::<_, String>(MemoryBackend::new)).with_paused_time();
    let long = case(&[], |t| {
        Box::pin(async {
            let begin = t.clock().now();
            tokio::time::sleep(Duration::from_secs(60)).await;
            assert!(t.clock().now().since(begin) >= Duration::from_secs(60));
        })
    });
    let begin = lock_core::Clock::system().now();
    assert!(matches!(suite.outcome(&long), Outcome::Passed));
    assert!(lock_core::Clock::system().now().since(begin) < Duration::from_secs(60));
}

#[test]
fn a_case_that_finds_the_machine_too_slow_is_retried_with_longer_ttls() {
    let slow = case(&[], |t| {
        Box::pin(async {
            if t.ttl() < Duration::from_secs(1) {
                too_slow("something came too late");
            }
        })
    });
    assert!(matches!(memory().outcome(&slow), Outcome::Passed));
    let error = message(memory().with_strict_mode().outcome(&slow));
    assert!(error.contains("something came too late") && error.contains("strict mode"), "{error}");
    let error = message(memory().outcome(&case(&[], |_| Box::pin(async { too_slow("nothing is quick enough") }))));
    assert!(error.contains("nothing is quick enough"), "{error}");
}

/// A case that is too slow until its TTL has been doubled once.
fn slow_at_first() -> Case {
    case(&[], |t| {
        Box::pin(async {
            if t.ttl() < Duration::from_millis(600) {
                too_slow("something came too late");
            }
        })
    })
}

fn on_paused_time(version: u32) -> Suite {
    let start = || {
        let store = MemoryBackend::new();
        Ok::<_, String>(move || store.clone())
    };
    Suite::starting("memory", start).with_paused_time().with_version(version)
}

#[test]
fn from_version_9_on_nothing_is_retried_on_paused_time() {
    assert!(matches!(on_paused_time(8).outcome(&slow_at_first()), Outcome::Passed));
    let error = message(on_paused_time(9).run_case(&slow_at_first(), |retry| panic!("{retry}")));
    assert!(error.ends_with("something came too late (not retried, since time is paused)"), "{error}");
}

#[test]
fn from_version_9_on_a_fast_control_lock_rules_out_a_retry() {
    // At this scale, the control lock would have to take 100 s.
    let suite = memory().with_version(9).with_time_scale(1000.0);
    let always_slow = case(&[], |_| Box::pin(async { too_slow("a fixed pause") }));
    let error = message(suite.run_case(&always_slow, |retry| panic!("{retry}")));
    assert!(
        error.contains("a fixed pause (not retried, since the machine is not slow: the control lock took"),
        "{error}"
    );
}

#[test]
fn no_control_lock_runs_beside_a_restart_and_a_slow_restart_allows_a_retry() {
    let store = MemoryBackend::new();
    // At the scale of this test, a restart is slow from 200 ms on.
    let service = Service::new(move || store.clone()).with_restart(|| tokio::time::sleep(Duration::from_millis(200)));
    let restarts = case(&[Need::Restart], |t| {
        Box::pin(async {
            t.restart_service().await;
            let token = t.contender().acquires().await.token;
            if t.ttl() < Duration::from_millis(100) {
                too_slow(format_args!("got token {token}"));
            }
        })
    });
    let mut retries = Vec::new();
    let suite = Suite::new("memory", service).with_version(9).with_time_scale(0.2);
    assert!(matches!(suite.run_case(&restarts, |retry| retries.push(retry.message)), Outcome::Passed));
    assert!(retries[0].contains("got token 1 (the machine or service is slow: the restart took"), "{retries:?}");
}

#[test]
fn a_violation_in_the_background_is_not_hidden_by_a_pass_or_a_retry() {
    /// Deletes a grant without the suite's knowledge, and ignores what its holder is told.
    async fn loses_a_grant(t: &Trial) {
        let mut holder = t.contender();
        holder.acquires().await;
        (t.service().open)(Duration::ZERO).force_release(t.name(), None).await.unwrap();
        let _ = holder.backend().extend(&holder.claim()).await;
    }
    let passes = case(&[], |t| Box::pin(loses_a_grant(t)));
    let is_slow = case(&[], |t| {
        Box::pin(async {
            loses_a_grant(t).await;
            too_slow("a late response")
        })
    });
    assert!(matches!(memory().with_version(8).outcome(&passes), Outcome::Passed));
    for case in [passes, is_slow] {
        let error = message(memory().with_version(9).run_case(&case, |retry| panic!("{retry}")));
        assert!(error.starts_with("extend returned Lost"), "{error}");
    }
}

#[test]
fn a_panic_of_the_evict_hook_is_retried_only_if_the_lease_may_have_expired() {
    let evicts = case(&[Need::Evict], |t| Box::pin(t.evict_holder()));
    let retries = |delay: Duration| {
        let evict = move |_| async move {
            tokio::time::sleep(delay).await;
            std::panic::resume_unwind(Box::new("no holder"))
        };
        let start = move || Ok::<_, String>(Service::new(MemoryBackend::new).with_evict(evict));
        let mut retries = 0;
        let outcome = Suite::starting("memory", start).with_paused_time().run_case(&evicts, |_| retries += 1);
        assert_eq!(message(outcome), "panicked: no holder");
        retries
    };
    assert_eq!(retries(Duration::ZERO), 0);
    assert_eq!(retries(Duration::from_secs(4)), 1);
}

#[test]
fn a_claim_that_outlives_its_ttl_is_retried_only_after_a_call_that_may_have_been_resent() {
    #[derive(PartialEq)]
    enum Role {
        Holder,
        Waiter,
    }
    /// Simulates a resent request. Logs a call that took `millis` milliseconds, and then renews the claim halfway
    /// through its TTL, as a late second copy of the request would.
    async fn renewed_late(t: &Trial, millis: u64, role: Role) {
        let mut holder = t.contender();
        let mut idle = t.contender().with_ttl(t.ttl()).queueing();
        if role == Role::Waiter {
            holder.acquires().await;
        }
        idle.tries_to_acquire().await;
        idle.log_call(t.clock().now(), "try_acquire", &(), Duration::from_millis(millis));
        tokio::join!(idle.waits_for_expiry(), async {
            tokio::time::sleep(t.ttl() / 2).await;
            idle.claim().try_acquire_on(&idle.backend()).await.unwrap();
        });
        crate::suite::failure::bail!("not expired");
    }
    // Returns the number of retries, and whether the failure blames a resent request.
    let retries_and_blames_resend = |body| {
        let suite = Suite::starting("memory", || {
            let store = MemoryBackend::new();
            Ok::<_, String>(move || store.clone())
        });
        let mut retries = 0;
        let outcome = suite.with_paused_time().run_case(&case(&[], body), |_| retries += 1);
        (retries, message(outcome).contains("slow enough to be resent"))
    };
    assert_eq!(retries_and_blames_resend(|t| Box::pin(renewed_late(t, 99, Role::Holder))), (0, false));
    assert_eq!(retries_and_blames_resend(|t| Box::pin(renewed_late(t, 100, Role::Holder))), (3, true));
    assert_eq!(retries_and_blames_resend(|t| Box::pin(renewed_late(t, 100, Role::Waiter))), (3, true));
}

#[test]
fn a_slow_task_does_not_hide_the_wrong_result_of_another() {
    let both = case(&[], |t| {
        Box::pin(async {
            let slow = tokio::spawn(async { too_slow("a late response") });
            let wrong = tokio::spawn(async { crate::suite::failure::bail!("two holders") });
            t.join_all::<()>([slow, wrong]).await;
        })
    });
    assert_eq!(message(memory().run_case(&both, |retry| panic!("{retry}"))), "two holders");
}

#[test]
fn a_panic_is_a_failure_and_not_the_end_of_the_run() {
    let outcome = memory().outcome(&case(&[], |_| Box::pin(async { std::panic::resume_unwind(Box::new("oh")) })));
    assert!(matches!(&outcome, Outcome::Failed(failure) if failure.evidence == Evidence::Panic), "{outcome:?}");
}
