use super::{Scenario, another_one_asks, ensure_lease_remains, increment};
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S25",
    title: "crash of all servers",
    story: "All servers crash concurrently and restart within the holder's lease. No replica or majority is left that \
            has the lock in memory.",
    source: "https://redis.io/docs/latest/develop/use/patterns/distributed-locks/",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    increment(&holder).await?;
    holder.acquires().await?;
    holder.reads().await?;
    s.partitions_during_recovery(&holder)?;
    let servers = s.kill_all_servers()?;
    s.restarts_servers(&servers).await?;
    ensure_lease_remains(s, &holder)?;

    another_one_asks(s, &holder, &next).await
}
