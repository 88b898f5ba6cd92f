use super::Scenario;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S5",
    title: "partitioned holder",
    story: "The holder keeps running but is partitioned from every server, so the service cannot notify it. It must \
            detect on its own that its leases have expired, before the service grants the locks to another client.",
    source: "https://github.com/hashicorp/consul/issues/9788",
    locks: 50,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [holder, next] = testbed.workers().await?;
    holder.acquire().await?;
    let servers = testbed.server_count();
    if servers > 1 {
        // First block only a minority of the servers, which the holder has to tolerate.
        holder.network().allow_only(0..servers / 2 + 1)?;
        testbed.sleep(testbed.ttl()).await;
    }
    testbed.sleep_up_to(testbed.ttl() / 2).await;
    holder.network().partition()?;
    next.acquire().await
}
