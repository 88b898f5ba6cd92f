use super::Scenario;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S2",
    title: "pause during acquire",
    story: "The service grants the lock, but the client is paused while the response is in flight. By the time it \
            resumes and reads the grant, the lease has expired and another worker holds the lock.",
    source: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [paused, next] = testbed.workers().await?;
    paused.network().delay_responses()?;
    let mut acquiring = paused.start_acquire().await?;
    paused.network().wait_for_fault().await?;
    // Give the servers ample time to handle the request.
    testbed.sleep(testbed.ttl() / 10).await;
    paused.pause()?;
    testbed.sleep(testbed.ttl()).await;

    next.acquire().await?;
    next.read().await?;
    next.write().await?;

    // On resuming, the worker reads a grant that was sent more than one TTL ago.
    paused.network().heal();
    testbed.sleep(testbed.ttl() / 20).await;
    paused.resume()?;
    acquiring.completes_within(testbed.ttl() / 4).await?;
    next.release().await?;
    acquiring.wait().await
}
