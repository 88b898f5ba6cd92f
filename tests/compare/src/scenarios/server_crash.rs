use super::{Scenario, contend_with_holder, ensure_lease_remains, split_into_overlapping_majorities};
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S9",
    title: "server crash",
    story: "A server crashes and restarts, losing any locks that it kept only in memory. With several servers, each \
            worker can reach only a bare majority, and the server that crashes is the one in both majorities.",
    source: "https://redis.io/docs/latest/develop/use/patterns/distributed-locks/",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [holder, next] = testbed.workers().await?;
    let shared_server = split_into_overlapping_majorities(testbed, &holder, &next).await?;
    holder.acquire().await?;
    holder.read().await?;
    testbed.partition_during_recovery(&holder)?;
    testbed.kill_server(shared_server)?;
    testbed.restart_servers(&[shared_server]).await?;
    ensure_lease_remains(testbed, &holder)?;

    contend_with_holder(testbed, &holder, &next).await
}
