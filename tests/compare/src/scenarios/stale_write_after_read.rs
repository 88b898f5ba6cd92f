use super::Scenario;
use crate::Order;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S19",
    title: "stale write after a read",
    story: "As in S1, but the stale write arrives after the new holder has read and before it writes. A resource that \
            checks tokens only on writes has not seen the new token yet, so it accepts the stale write.",
    source: "https://jepsen.io/analyses/etcd-3.4.3",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [paused, next] = s.workers().await?;
    paused.acquires().await?;
    paused.reads().await?;
    paused.stops()?;
    let write = paused.begins(Order::Write).await?;

    next.acquires().await?;
    next.reads().await?;
    // It has written nothing yet. So a resource that checks tokens only with writes does not know its token.
    paused.goes_on()?;
    write.is_done().await?;
    s.passes_up_to(s.ttl() / 4).await;
    next.writes().await?;
    next.releases().await
}
