use super::{Scenario, acquire_if_confirmed, contend_with_holder, ensure_lease_remains};
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S10",
    title: "leader failover",
    story: "The leader grants the lock and crashes, and another server takes over. If replication is asynchronous, the \
            grant has not reached the new leader.",
    source: "https://aphyr.com/posts/283-call-me-maybe-redis",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [holder, next] = testbed.workers().await?;
    testbed.stop_replication().await?;
    acquire_if_confirmed(testbed, &holder).await?;
    holder.read().await?;
    testbed.partition_during_recovery(&holder)?;
    testbed.fail_over().await?;
    ensure_lease_remains(testbed, &holder)?;

    contend_with_holder(testbed, &holder, &next).await
}
