use super::Scenario;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S4",
    title: "holder crash",
    story: "The holder's process is killed, as if its host had lost power. The lock is never released, so the waiter \
            is blocked until the service detects the failure.",
    source: "https://github.com/dv/redis-semaphore/pull/5",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [killed, next] = s.workers().await?;
    killed.acquires().await?;
    let waits = next.begins_to_acquire().await?;
    // Early in its lease, so that the wait is the longest.
    s.passes_up_to(s.ttl() / 50).await;
    killed.is_killed()?;
    waits.is_done().await?;
    next.releases().await
}
