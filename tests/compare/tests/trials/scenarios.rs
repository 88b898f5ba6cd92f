//! Runs the most informative scenarios once each, on real servers.
use lock_compare::{DEPLOYMENTS, Deployment, Fence, Line, Rule, SCENARIOS, Scenario, Trial, Verdict};
use lock_conformance::Line as LockLine;

use crate::flawed_clients::client;

pub(crate) fn scenario(id: &str) -> Scenario {
    *SCENARIOS.iter().find(|scenario| scenario.id == id).unwrap()
}

pub(crate) fn deployment(name: &str) -> Deployment {
    *DEPLOYMENTS.iter().find(|deployment| deployment.name == name).unwrap()
}

pub(crate) async fn run_trial(scenario: Scenario, deployment: Deployment) -> Verdict {
    let trial = Trial { scenario, deployment, seed: fastrand::u64(..), client };
    let (verdict, _) = trial.run().await.unwrap();
    verdict
}

/// Asserts that tokens increased, and that the fully fenced counter had no stale write, lost update or rejected holder.
fn assert_fenced(verdict: &Verdict) {
    let fence = Fence::ReadsAndWrites;
    let rules = [Rule::RisingTokens, Rule::NoStaleWrite(fence), Rule::NoLostUpdate(fence), Rule::HolderServed(fence)];
    assert_kept(verdict, &rules);
}

fn assert_kept(verdict: &Verdict, rules: &[Rule]) {
    let broken = verdict.findings.iter().filter(|finding| rules.contains(&finding.rule)).map(ToString::to_string);
    assert_eq!(broken.collect::<Vec<_>>(), [""; 0]);
}

pub(crate) async fn a_paused_holder_harms_what_checks_no_tokens() {
    let verdict = run_trial(scenario("S1"), deployment("redis")).await;
    assert!(verdict.breaks(Rule::NoStaleWrite(Fence::None)), "{verdict:?}");
    assert_kept(&verdict, &[Rule::OneHolder]);
    assert_fenced(&verdict);
}

pub(crate) async fn a_grant_that_comes_late_is_none() {
    let verdict = run_trial(scenario("S2"), deployment("redis")).await;
    assert_kept(&verdict, &[Rule::OneHolder, Rule::NoStaleWrite(Fence::None)]);
    assert_fenced(&verdict);
}

pub(crate) async fn a_request_that_arrives_late_leaves_nothing() {
    assert_kept(&run_trial(scenario("S8"), deployment("redis")).await, &[Rule::OneHolder, Rule::NoGhost]);
}

pub(crate) async fn two_holders_after_a_crash_are_distinguished_by_their_tokens() {
    assert_fenced(&run_trial(scenario("S9"), deployment("redis")).await);
}

pub(crate) async fn a_fence_at_writes_alone_loses_updates() {
    let verdict = run_trial(scenario("S19"), deployment("redis")).await;
    assert!(verdict.breaks(Rule::NoLostUpdate(Fence::Writes)), "{verdict:?}");
    assert_fenced(&verdict);
}

pub(crate) async fn postgres_keeps_a_lock_through_a_crash() {
    let verdict = run_trial(scenario("S9"), deployment("postgres")).await;
    assert_kept(&verdict, &[Rule::OneHolder]);
    assert_fenced(&verdict);
}

pub(crate) async fn postgres_tokens_survive_a_failover() {
    assert_fenced(&run_trial(scenario("S10"), deployment("postgres")).await);
}

pub(crate) async fn a_failover_to_a_clock_that_is_behind_defeats_fencing_without_a_synchronous_standby() {
    let verdict = run_trial(scenario("S20"), deployment("postgres")).await;
    assert!(verdict.breaks(Rule::RisingTokens), "{verdict:?}");
    assert_fenced(&run_trial(scenario("S20"), deployment("postgres-sync")).await);
}

pub(crate) async fn a_restore_gives_two_holders_whose_tokens_increase() {
    let verdict = run_trial(scenario("S24"), deployment("postgres")).await;
    assert!(verdict.breaks(Rule::OneHolder), "{verdict:?}");
    assert_fenced(&verdict);
}

pub(crate) async fn a_clock_jump_gives_two_holders_on_s3_without_a_takeover_delay() {
    let verdict = run_trial(scenario("S12"), deployment("s3")).await;
    assert!(verdict.breaks(Rule::OneHolder), "{verdict:?}");
    assert_kept(&run_trial(scenario("S12"), deployment("s3-takeover")).await, &[Rule::OneHolder]);
}

pub(crate) async fn rslock_loses_a_lock_in_a_restart() {
    let verdict = run_trial(scenario("S9"), deployment("rslock")).await;
    assert!(verdict.breaks(Rule::OneHolder), "{verdict:?}");
}

/// If the response to the read were delayed instead, the service would never show a holder before the second worker.
pub(crate) async fn a_delayed_response_on_a_record_store_is_that_of_the_write() {
    let trial = Trial { scenario: scenario("S2"), deployment: deployment("mysql"), seed: 1, client };
    let (verdict, lines) = trial.run().await.unwrap();
    let is_held = |line: &Line| matches!(line, Line::Lock(LockLine::Probe(probe)) if !probe.seen.is_empty());
    let is_second = |line: &Line| matches!(line, Line::Lock(LockLine::Event(event)) if event.process() == 2);
    assert!(lines.iter().take_while(|line| !is_second(line)).any(is_held), "{lines:?}");
    assert_kept(&verdict, &[Rule::OneHolder]);
}

pub(crate) async fn one_confirming_replica_keeps_a_lock_through_a_failover() {
    assert_kept(&run_trial(scenario("S10"), deployment("redis-wait-1")).await, &[Rule::OneHolder]);
}

pub(crate) async fn a_clock_jump_on_etcd_gives_no_second_holder() {
    let verdict = run_trial(scenario("S12"), deployment("etcd")).await;
    assert_kept(&verdict, &[Rule::OneHolder]);
    assert_fenced(&verdict);
}
