use super::Scenario;
use crate::WorkerCommand;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S3",
    title: "delayed write",
    story: "The holder behaves correctly: it sends a write while it holds the lock, then releases the lock. The \
            network delays the write until the next holder has written. GitHub once saw packets delayed by about 90 \
            seconds.",
    source: "https://github.blog/2012-12-26-downtime-last-saturday/",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [first, next] = testbed.workers().await?;
    first.acquire().await?;
    first.read().await?;
    // The holder behaves correctly: it writes under the lock, stops waiting for the response, and releases the lock.
    first.delay_writes();
    let write = first.send(WorkerCommand::Write).await?;
    testbed.sleep_up_to(testbed.ttl() / 2).await;
    first.release().await?;

    next.acquire().await?;
    next.read().await?;
    next.write().await?;
    first.deliver_writes();
    write.wait().await?;
    next.release().await
}
