use super::Scenario;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S6",
    title: "lost response",
    story: "The service grants the lock, but the response is lost and the client retries. A client that does not \
            recognize its own lock waits until that lock expires.",
    source: "https://zookeeper.apache.org/doc/current/recipes.html#sc_recipes_GuidNote",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [first, next] = testbed.workers().await?;
    testbed.sleep_up_to(testbed.ttl() / 4).await;
    first.network().drop_next_response()?;
    // A client that does not recognize its own lock waits here until the lease expires.
    first.acquire().await?;
    first.network().wait_for_fault().await?;
    first.release().await?;
    next.acquire().await?;
    next.release().await
}
