use super::Scenario;
use crate::WorkerCommand;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S19",
    title: "stale write after a read",
    story: "As in S1, but the stale write arrives after the new holder has read and before it writes. A resource that \
            checks tokens only on writes has not seen the new token yet, so it accepts the stale write.",
    source: "https://jepsen.io/analyses/etcd-3.4.3",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [paused, next] = testbed.workers().await?;
    paused.acquire().await?;
    paused.read().await?;
    paused.pause()?;
    let write = paused.send(WorkerCommand::Write).await?;

    next.acquire().await?;
    next.read().await?;
    // `next` has not written yet, so a resource that checks tokens only on writes has not seen the new token.
    paused.resume()?;
    write.wait().await?;
    testbed.sleep_up_to(testbed.ttl() / 4).await;
    next.write().await?;
    next.release().await
}
