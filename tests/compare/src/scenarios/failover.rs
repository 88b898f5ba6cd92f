use super::{Scenario, acquires_if_confirmed, another_one_asks, ensure_lease_remains};
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S10",
    title: "leader failover",
    story: "The leader grants the lock and crashes, and another server takes over. If replication is asynchronous, the \
            grant has not reached the new leader.",
    source: "https://aphyr.com/posts/283-call-me-maybe-redis",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    s.stops_replication().await?;
    acquires_if_confirmed(s, &holder).await?;
    holder.reads().await?;
    s.partitions_during_recovery(&holder)?;
    s.fails_over().await?;
    ensure_lease_remains(s, &holder)?;

    another_one_asks(s, &holder, &next).await
}
