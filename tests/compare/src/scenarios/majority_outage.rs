use super::Scenario;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S16",
    title: "majority outage",
    story: "The leader crashes, followed by a second server if there are several, so no quorum remains. Both then \
            restart. The holder must either still hold the lock or have been notified of its loss in time.",
    source: "https://github.com/hashicorp/consul/issues/985",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [holder, next] = testbed.workers().await?;
    holder.acquire().await?;
    let acquiring = next.start_acquire().await?;
    let dead = testbed.servers().majority().await?;
    for server in &dead {
        testbed.kill_server(*server)?;
        testbed.sleep(testbed.ttl() * 3 / 2).await;
    }
    testbed.restart_servers(&dead).await?;
    // By now, the holder either still holds the lock or has been notified of its loss.
    testbed.sleep(testbed.ttl() / 4).await;
    holder.release().await?;
    acquiring.wait().await?;
    next.release().await
}
