use super::{Scenario, acquire_if_confirmed, contend_with_holder};
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S11",
    title: "planned failover",
    story: "An operator promotes another server while the leader keeps running. A client that can reach only the old \
            leader then requests the lock. If the old leader has not stepped down, it grants a lock that the new one \
            never receives.",
    source: "https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [holder, next] = testbed.workers().await?;
    let leader = testbed.leader().await?;
    holder.network().allow_only(leader..leader + 1)?;
    testbed.hand_over(&next).await?;
    acquire_if_confirmed(testbed, &holder).await?;
    holder.read().await?;
    // Wait until the other clients have found the new leader.
    testbed.sleep(testbed.ttl() / 3).await;

    contend_with_holder(testbed, &holder, &next).await
}
