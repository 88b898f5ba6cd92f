use super::Scenario;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S0",
    title: "handover without faults",
    story: "Two workers increment a shared counter. Each acquires the lock, reads the counter, writes the next value \
            and releases the lock. The waiter should acquire the lock as soon as the holder releases it.",
    source: "https://zookeeper.apache.org/doc/current/recipes.html#sc_recipes_Locks",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [first, next] = testbed.workers().await?;
    first.acquire().await?;
    first.read().await?;
    let acquiring = next.start_acquire().await?;
    // Give `next` time to send its request and start waiting.
    testbed.sleep(testbed.ttl() / 4).await;
    first.write().await?;
    first.release().await?;

    acquiring.wait().await?;
    next.read().await?;
    testbed.sleep(testbed.ttl() / 4).await;
    next.write().await?;
    next.release().await
}
