use super::{Scenario, another_one_asks, ensure_lease_remains, hang_on_one_server};
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S9",
    title: "server crash",
    story: "A server crashes and restarts, losing any locks that it kept only in memory. With several servers, each \
            worker can reach only a bare majority, and the server that crashes is the one in both majorities.",
    source: "https://redis.io/docs/latest/develop/use/patterns/distributed-locks/",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    let between = hang_on_one_server(s, &holder, &next).await?;
    holder.acquires().await?;
    holder.reads().await?;
    s.partitions_during_recovery(&holder)?;
    s.kills_server(between)?;
    s.restarts_servers(&[between]).await?;
    ensure_lease_remains(s, &holder)?;

    another_one_asks(s, &holder, &next).await
}
