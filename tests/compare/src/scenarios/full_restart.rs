use super::{Scenario, contend_with_holder, ensure_lease_remains, increment};
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S25",
    title: "crash of all servers",
    story: "All servers crash concurrently and restart within the holder's lease. No replica or majority is left that \
            has the lock in memory.",
    source: "https://redis.io/docs/latest/develop/use/patterns/distributed-locks/",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [holder, next] = testbed.workers().await?;
    increment(&holder).await?;
    holder.acquire().await?;
    holder.read().await?;
    testbed.partition_during_recovery(&holder)?;
    let servers = testbed.kill_all_servers()?;
    testbed.restart_servers(&servers).await?;
    ensure_lease_remains(testbed, &holder)?;

    contend_with_holder(testbed, &holder, &next).await
}
