use super::Scenario;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S16",
    title: "majority outage",
    story: "The leader crashes, followed by a second server if there are several, so no quorum remains. Both then \
            restart. The holder must either still hold the lock or have been notified of its loss in time.",
    source: "https://github.com/hashicorp/consul/issues/985",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    holder.acquires().await?;
    let waits = next.begins_to_acquire().await?;
    let dead = s.servers().majority().await?;
    for server in &dead {
        s.kills_server(*server)?;
        s.passes(s.ttl() * 3 / 2).await;
    }
    s.restarts_servers(&dead).await?;
    // Whoever has lost the lock meanwhile was told. If nobody has, the holder still has it.
    s.passes(s.ttl() / 4).await;
    holder.releases().await?;
    waits.is_done().await?;
    next.releases().await
}
