//! Scenarios that say most about locks, once each on Redis or PostgreSQL.
use lock_compare::{DEPLOYMENTS, Deployment, Fence, Rule, SCENARIOS, Scenario, Trial, Verdict};

use crate::flaws::client;

pub(crate) fn scenario(id: &str) -> Scenario {
    *SCENARIOS.iter().find(|scenario| scenario.id == id).unwrap()
}

pub(crate) fn deployment(name: &str) -> Deployment {
    *DEPLOYMENTS.iter().find(|deployment| deployment.name == name).unwrap()
}

pub(crate) async fn play(scenario: Scenario, deployment: Deployment) -> Verdict {
    Trial { scenario, deployment, seed: fastrand::u64(..), client }.play().await.unwrap().0
}

/// A resource that checks tokens with each read too lets in neither two at once nor an old token, and never refuses the
/// holder.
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
    let verdict = play(scenario("S1"), deployment("redis")).await;
    assert!(verdict.breaks(Rule::NoStaleWrite(Fence::None)), "{verdict:?}");
    assert_kept(&verdict, &[Rule::OneHolder]);
    assert_fenced(&verdict);
}

pub(crate) async fn a_grant_that_comes_late_is_none() {
    let verdict = play(scenario("S2"), deployment("redis")).await;
    assert_kept(&verdict, &[Rule::OneHolder, Rule::NoStaleWrite(Fence::None)]);
    assert_fenced(&verdict);
}

pub(crate) async fn a_request_that_arrives_late_leaves_nothing() {
    assert_kept(&play(scenario("S8"), deployment("redis")).await, &[Rule::OneHolder, Rule::NoGhost]);
}

pub(crate) async fn two_holders_after_a_crash_are_told_apart_by_their_tokens() {
    assert_fenced(&play(scenario("S9"), deployment("redis")).await);
}

pub(crate) async fn a_fence_at_writes_alone_loses_updates() {
    let verdict = play(scenario("S19"), deployment("redis")).await;
    assert!(verdict.breaks(Rule::NoLostUpdate(Fence::Writes)), "{verdict:?}");
    assert_fenced(&verdict);
}

pub(crate) async fn postgres_keeps_a_lock_through_a_crash() {
    let verdict = play(scenario("S9"), deployment("postgres")).await;
    assert_kept(&verdict, &[Rule::OneHolder]);
    assert_fenced(&verdict);
}

pub(crate) async fn postgres_tokens_survive_a_failover() {
    assert_fenced(&play(scenario("S10"), deployment("postgres")).await);
}
