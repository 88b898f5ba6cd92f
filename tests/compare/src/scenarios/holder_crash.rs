use super::Scenario;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S4",
    title: "holder crash",
    story: "The holder's process is killed, as if its host had lost power. The lock is never released, so the waiter \
            is blocked until the service detects the failure.",
    source: "https://github.com/dv/redis-semaphore/pull/5",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [killed, next] = testbed.workers().await?;
    killed.acquire().await?;
    let acquiring = next.start_acquire().await?;
    // Kill the holder early in its lease, which causes the longest wait.
    testbed.sleep_up_to(testbed.ttl() / 50).await;
    killed.kill()?;
    acquiring.wait().await?;
    next.release().await
}
