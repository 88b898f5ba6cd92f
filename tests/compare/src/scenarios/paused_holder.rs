use super::Scenario;
use crate::WorkerCommand;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S1",
    title: "paused holder",
    story: "The holder is paused just before it writes, as by garbage collection, an overloaded host or a VM \
            migration. Its lease expires, and a second worker acquires the lock and writes. The first worker then \
            resumes and sends its write, unaware that it has lost the lock.",
    source: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [paused, next] = testbed.workers().await?;
    paused.acquire().await?;
    paused.read().await?;
    // The holder is paused after it has checked its lease, and before it writes.
    paused.pause()?;
    let write = paused.send(WorkerCommand::Write).await?;

    next.acquire().await?;
    next.read().await?;
    next.write().await?;
    testbed.sleep_up_to(testbed.ttl() / 4).await;

    paused.resume()?;
    write.wait().await?;
    next.release().await
}
