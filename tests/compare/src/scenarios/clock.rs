use std::time::Duration;

use super::{Scenario, another_one_asks, hang_on_one_server};
use crate::stage::Stage;
use crate::trouble::Played;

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
    let [holder, next] = s.workers().await?;
    let between = hang_on_one_server(s, &holder, &next).await?;
    holder.acquires().await?;
    holder.reads().await?;
    s.partitions_during_recovery(&holder)?;
    // A record store keeps a lock for up to 4 s longer than its TTL.
    s.sets_clock_forward(between, s.ttl() + Duration::from_secs(5)).await?;

    another_one_asks(s, &holder, &next).await
}
