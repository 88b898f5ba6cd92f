use super::Scenario;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S6",
    title: "lost response",
    story: "The service grants the lock, but the response is lost and the client retries. A client that does not \
            recognize its own lock waits until that lock expires.",
    source: "https://zookeeper.apache.org/doc/current/recipes.html#sc_recipes_GuidNote",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [first, next] = s.workers().await?;
    s.passes_up_to(s.ttl() / 4).await;
    first.network().loses_the_next_reply()?;
    // If it took its own lock for somebody else's, it would wait until the lease is over.
    first.acquires().await?;
    first.network().wait_for_fault().await?;
    first.releases().await?;
    next.acquires().await?;
    next.releases().await
}
