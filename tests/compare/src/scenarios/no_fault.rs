use super::Scenario;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S0",
    title: "handover without faults",
    story: "Two workers increment a shared counter. Each acquires the lock, reads the counter, writes the next value \
            and releases the lock. The waiter should acquire the lock as soon as the holder releases it.",
    source: "https://zookeeper.apache.org/doc/current/recipes.html#sc_recipes_Locks",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [first, next] = s.workers().await?;
    first.acquires().await?;
    first.reads().await?;
    let waits = next.begins_to_acquire().await?;
    // Long enough that it has asked, and waits for news.
    s.passes(s.ttl() / 4).await;
    first.writes().await?;
    first.releases().await?;

    waits.is_done().await?;
    next.reads().await?;
    s.passes(s.ttl() / 4).await;
    next.writes().await?;
    next.releases().await
}
