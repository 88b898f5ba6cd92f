use std::time::Duration;

use lock_lab::WallClocks;

use super::{Scenario, another_one_asks, hang_on_one_server};
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S12",
    title: "forward clock jump",
    story: "A server's wall clock is stepped forward by more than the TTL. A lease that expires by the wall clock ends \
            immediately, while its holder is still working.",
    source: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    // A record store keeps a lock for up to 4 s longer than its TTL.
    let jump = s.ttl() + Duration::from_secs(5);
    if s.servers().all().is_empty() {
        return jump_on_the_host(s, jump).await;
    }
    let [holder, next] = s.workers().await?;
    let between = hang_on_one_server(s, &holder, &next).await?;
    // In a consensus group, the leader expires leases.
    let server = if s.servers().leader_says().is_some() { s.leader().await? } else { between };
    holder.acquires().await?;
    holder.reads().await?;
    s.partitions_during_recovery(&holder)?;
    s.sets_clock_forward(server, jump).await?;

    another_one_asks(s, &holder, &next).await
}

/// Without a server, the clock is that of the clients.
async fn jump_on_the_host(s: &Stage, jump: Duration) -> Played {
    let clock = WallClocks::new(1)?;
    let holder = s.spawn_worker(&clock.variables(0)).await?;
    let next = s.spawn_worker(&clock.variables(0)).await?;
    holder.acquires().await?;
    holder.reads().await?;
    s.set_worker_clock(&clock, jump.as_secs().cast_signed())?;

    another_one_asks(s, &holder, &next).await
}
