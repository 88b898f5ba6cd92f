use super::{Scenario, acquires_if_confirmed, another_one_asks};
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S11",
    title: "planned failover",
    story: "An operator promotes another server while the leader keeps running. A client that can reach only the old \
            leader then requests the lock. If the old leader has not stepped down, it grants a lock that the new one \
            never receives.",
    source: "https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    let leader = s.leader().await?;
    holder.network().reaches_only(leader..leader + 1)?;
    s.hands_over(&next).await?;
    acquires_if_confirmed(s, &holder).await?;
    holder.reads().await?;
    // Until the other clients have found the new leader.
    s.passes(s.ttl() / 3).await;

    another_one_asks(s, &holder, &next).await
}
