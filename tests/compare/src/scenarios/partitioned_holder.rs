use super::Scenario;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S5",
    title: "partitioned holder",
    story: "The holder keeps running but is partitioned from every server, so the service cannot notify it. It must \
            detect on its own that its leases have expired, before the service grants the locks to another client.",
    source: "https://github.com/hashicorp/consul/issues/9788",
    locks: 50,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    holder.acquires().await?;
    let servers = s.server_count();
    if servers > 1 {
        // It works without a minority of its servers.
        holder.network().reaches_only(0..servers / 2 + 1)?;
        s.passes(s.ttl()).await;
    }
    s.passes_up_to(s.ttl() / 2).await;
    holder.network().breaks()?;
    next.acquires().await
}
