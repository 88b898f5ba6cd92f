use super::Scenario;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S2",
    title: "pause during acquire",
    story: "The service grants the lock, but the client is paused while the response is in flight. By the time it \
            resumes and reads the grant, the lease has expired and another worker holds the lock.",
    source: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [paused, next] = s.workers().await?;
    paused.network().holds_replies()?;
    let mut asks = paused.begins_to_acquire().await?;
    paused.network().wait_for_fault().await?;
    // The servers have handled the request long before this is over.
    s.passes(s.ttl() / 10).await;
    paused.stops()?;
    s.passes(s.ttl()).await;

    next.acquires().await?;
    next.reads().await?;
    next.writes().await?;

    // It finds the yes that was sent to it more than one ttl ago.
    paused.network().heals();
    s.passes(s.ttl() / 20).await;
    paused.goes_on()?;
    asks.is_done_within(s.ttl() / 4).await?;
    next.releases().await?;
    asks.is_done().await
}
