use super::Scenario;
use crate::Order;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S3",
    title: "delayed write",
    story: "The holder behaves correctly: it sends a write while it holds the lock, then releases the lock. The \
            network delays the write until the next holder has written. GitHub once saw packets delayed by about 90 \
            seconds.",
    source: "https://github.blog/2012-12-26-downtime-last-saturday/",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [first, next] = s.workers().await?;
    first.acquires().await?;
    first.reads().await?;
    // It does nothing wrong: it writes while it holds the lock, gives up on the answer, and gives the lock back.
    first.writes_are_delayed();
    let write = first.begins(Order::Write).await?;
    s.passes_up_to(s.ttl() / 2).await;
    first.releases().await?;

    next.acquires().await?;
    next.reads().await?;
    next.writes().await?;
    first.writes_arrive();
    write.is_done().await?;
    next.releases().await
}
