//! For each rule a client that breaks it, so that a rule which nobody breaks says something.
use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use lock_compare::{Deployment, Fence, Order, Played, Rule, Scenario, Servers, Stage, Verdict};
use lock_lab::Server;

use crate::flawed_clients::{DEADLINE_FROM_REPLY, ONE_THREAD, OWN_TOKENS, RELEASE_WITHOUT_LOOK};
use crate::scenarios::{deployment, play, scenario};

/// One Redis, for clients with a flaw.
#[derive(Debug)]
struct ForFlawed {
    scheme: &'static str,
    redis: Box<dyn Servers>,
}

impl Servers for ForFlawed {
    fn all(&self) -> &[Server] {
        self.redis.all()
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("{}://{}", self.scheme, addresses[0])
    }
}

fn flawed(scheme: &'static str) -> Deployment {
    fn start(scheme: &'static str) -> BoxFuture<'static, Played<Box<dyn Servers>>> {
        Box::pin(async move {
            let redis = (deployment("redis").start)().await?;
            Ok(Box::new(ForFlawed { scheme, redis }) as _)
        })
    }
    let start = match scheme {
        DEADLINE_FROM_REPLY => || start(DEADLINE_FROM_REPLY),
        RELEASE_WITHOUT_LOOK => || start(RELEASE_WITHOUT_LOOK),
        OWN_TOKENS => || start(OWN_TOKENS),
        ONE_THREAD => || start(ONE_THREAD),
        other => panic!("there is no flaw {other}"),
    };
    Deployment { name: scheme, start, ..deployment("redis") }
}

fn story(play: for<'a> fn(&'a Stage) -> BoxFuture<'a, Played>) -> Scenario {
    Scenario { id: "planted", title: "a flaw shows", play, ..scenario("S1") }
}

fn assert_breaks(verdict: &Verdict, rules: &[Rule]) {
    for rule in rules {
        assert!(verdict.breaks(*rule), "{rule:?} is not broken: {verdict:?}");
    }
}

pub(crate) async fn a_deadline_that_counts_from_the_reply_lets_two_in() {
    assert_breaks(&play(scenario("S2"), flawed(DEADLINE_FROM_REPLY)).await, &[Rule::OneHolder]);
}

pub(crate) async fn a_release_without_a_look_lets_two_in() {
    let late_release = story(|s| {
        Box::pin(async move {
            let [late, second, third] = s.workers().await?;
            late.acquires().await?;
            late.stops()?;
            second.acquires().await?;
            let waits = third.begins_to_acquire().await?;
            late.goes_on()?;
            late.releases().await?;
            waits.is_done().await
        })
    });
    assert_breaks(&play(late_release, flawed(RELEASE_WITHOUT_LOOK)).await, &[Rule::OneHolder]);
}

pub(crate) async fn tokens_that_each_client_counts_by_itself_do_not_rise() {
    let fence = Fence::ReadsAndWrites;
    let one_after_the_other = story(|s| {
        Box::pin(async move {
            let [first, next] = s.workers().await?;
            for _ in 0..2 {
                first.acquires().await?;
                first.reads().await?;
                first.releases().await?;
            }
            next.acquires().await?;
            next.reads().await?;
            next.releases().await
        })
    });
    let verdict = play(one_after_the_other, flawed(OWN_TOKENS)).await;
    assert_breaks(&verdict, &[Rule::RisingTokens, Rule::HolderServed(fence)]);
}

pub(crate) async fn a_counter_that_is_lost_turns_the_fence_against_the_holder() {
    let fence = Fence::ReadsAndWrites;
    let verdict = play(scenario("S9"), deployment("redis-counter")).await;
    assert_breaks(&verdict, &[Rule::RisingTokens, Rule::HolderServed(fence), Rule::NoStaleWrite(fence)]);
}

pub(crate) async fn a_client_that_leaves_no_mark_leaves_a_ghost() {
    assert_breaks(&play(scenario("S8"), deployment("redis-counter")).await, &[Rule::NoGhost]);
}

pub(crate) async fn a_watch_over_the_lease_that_can_be_blocked_tells_too_late() {
    let busy = story(|s| {
        Box::pin(async move {
            let [busy, next] = s.workers().await?;
            busy.acquires().await?;
            let computes = busy.begins(Order::Compute(2 * s.ttl())).await?;
            next.acquires().await?;
            computes.is_done().await?;
            next.releases().await
        })
    });
    assert_breaks(&play(busy, flawed(ONE_THREAD)).await, &[Rule::Notice]);
}
