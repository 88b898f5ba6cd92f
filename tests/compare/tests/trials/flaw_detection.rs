//! Runs a client that breaks each rule, to show that the verdict detects the violation.
use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use lock_compare::{Deployment, Fence, Rule, Scenario, Servers, Testbed, TrialResult, Verdict, WorkerCommand};
use lock_lab::Server;

use crate::flawed_clients::{CLIENT_CLOCK, DEADLINE_FROM_RESPONSE, ONE_THREAD, OWN_TOKENS, UNCHECKED_RELEASE};
use crate::scenarios::{deployment, run_trial, scenario};

/// One Redis server, with a URL scheme that selects a flawed client.
#[derive(Debug)]
struct RedisWithScheme {
    scheme: &'static str,
    redis: Box<dyn Servers>,
}

impl Servers for RedisWithScheme {
    fn all(&self) -> &[Server] {
        self.redis.all()
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("{}://{}", self.scheme, addresses[0])
    }
}

fn flawed(scheme: &'static str) -> Deployment {
    fn start(scheme: &'static str) -> BoxFuture<'static, TrialResult<Box<dyn Servers>>> {
        Box::pin(async move {
            let redis = (deployment("redis").start)().await?;
            Ok(Box::new(RedisWithScheme { scheme, redis }) as _)
        })
    }
    // `Deployment::start` is a function pointer, which cannot capture `scheme`.
    let start = match scheme {
        CLIENT_CLOCK => || start(CLIENT_CLOCK),
        DEADLINE_FROM_RESPONSE => || start(DEADLINE_FROM_RESPONSE),
        UNCHECKED_RELEASE => || start(UNCHECKED_RELEASE),
        OWN_TOKENS => || start(OWN_TOKENS),
        ONE_THREAD => || start(ONE_THREAD),
        other => panic!("there is no flaw {other}"),
    };
    Deployment { name: scheme, start, ..deployment("redis") }
}

fn custom_scenario(play: for<'a> fn(&'a Testbed) -> BoxFuture<'a, TrialResult>) -> Scenario {
    Scenario { id: "planted", title: "a flaw shows", play, ..scenario("S1") }
}

fn assert_breaks(verdict: &Verdict, rules: &[Rule]) {
    for rule in rules {
        assert!(verdict.breaks(*rule), "{rule:?} is not broken: {verdict:?}");
    }
}

pub(crate) async fn a_deadline_that_counts_from_the_reply_lets_two_in() {
    assert_breaks(&run_trial(scenario("S2"), flawed(DEADLINE_FROM_RESPONSE)).await, &[Rule::OneHolder]);
}

pub(crate) async fn a_clock_jump_hits_a_client_if_locks_expire_by_its_clock() {
    assert_breaks(&run_trial(scenario("S12"), flawed(CLIENT_CLOCK)).await, &[Rule::OneHolder]);
}

pub(crate) async fn a_release_without_a_check_allows_two_holders() {
    let late_release = custom_scenario(|testbed| {
        Box::pin(async move {
            let [late, second, third] = testbed.workers().await?;
            late.acquire().await?;
            late.pause()?;
            second.acquire().await?;
            let acquiring = third.start_acquire().await?;
            late.resume()?;
            late.release().await?;
            acquiring.wait().await
        })
    });
    assert_breaks(&run_trial(late_release, flawed(UNCHECKED_RELEASE)).await, &[Rule::OneHolder]);
}

pub(crate) async fn tokens_that_each_client_counts_by_itself_do_not_rise() {
    let fence = Fence::ReadsAndWrites;
    let one_after_the_other = custom_scenario(|testbed| {
        Box::pin(async move {
            let [first, next] = testbed.workers().await?;
            for _ in 0..2 {
                first.acquire().await?;
                first.read().await?;
                first.release().await?;
            }
            next.acquire().await?;
            next.read().await?;
            next.release().await
        })
    });
    let verdict = run_trial(one_after_the_other, flawed(OWN_TOKENS)).await;
    assert_breaks(&verdict, &[Rule::RisingTokens, Rule::HolderServed(fence)]);
}

pub(crate) async fn a_counter_that_is_lost_turns_the_fence_against_the_holder() {
    let fence = Fence::ReadsAndWrites;
    let verdict = run_trial(scenario("S9"), deployment("redis-counter")).await;
    assert_breaks(&verdict, &[Rule::RisingTokens, Rule::HolderServed(fence), Rule::NoStaleWrite(fence)]);
}

pub(crate) async fn a_client_that_leaves_no_mark_leaves_a_ghost() {
    assert_breaks(&run_trial(scenario("S8"), deployment("redis-counter")).await, &[Rule::NoGhost]);
}

pub(crate) async fn a_watch_over_the_lease_that_can_be_blocked_reports_too_late() {
    let busy = custom_scenario(|testbed| {
        Box::pin(async move {
            let [busy, next] = testbed.workers().await?;
            busy.acquire().await?;
            let computing = busy.send(WorkerCommand::Compute(2 * testbed.ttl())).await?;
            next.acquire().await?;
            computing.wait().await?;
            next.release().await
        })
    });
    assert_breaks(&run_trial(busy, flawed(ONE_THREAD)).await, &[Rule::Notice]);
}
