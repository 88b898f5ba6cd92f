use super::Scenario;
use crate::Order;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S1",
    title: "paused holder",
    story: "The holder is paused just before it writes, as by garbage collection, an overloaded host or a VM \
            migration. Its lease expires, and a second worker acquires the lock and writes. The first worker then \
            resumes and sends its write, unaware that it has lost the lock.",
    source: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [paused, next] = s.workers().await?;
    paused.acquires().await?;
    paused.reads().await?;
    // It has looked at its lock and is about to write, when its garbage collector or its host stops it.
    paused.stops()?;
    let write = paused.begins(Order::Write).await?;

    next.acquires().await?;
    next.reads().await?;
    next.writes().await?;
    s.passes_up_to(s.ttl() / 4).await;

    paused.goes_on()?;
    write.is_done().await?;
    next.releases().await
}
