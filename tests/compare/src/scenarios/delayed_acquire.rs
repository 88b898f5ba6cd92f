use super::Scenario;
use crate::WorkerCommand;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S8",
    title: "delayed acquire request",
    story: "A client times out and releases any lock that it may have been granted. Its acquire request reaches the \
            service only after that release, which can leave an orphaned lock that no client holds.",
    source: "https://github.com/simstudioai/sim/pull/7680",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [timed_out, next] = testbed.workers().await?;
    timed_out.network().stall_connections()?;
    // The acquire times out, because its request is stuck in a stalled connection.
    timed_out.run(WorkerCommand::AskFor(testbed.name(), testbed.ttl() / 2)).await?;
    timed_out.network().wait_for_fault().await?;
    // Over a new connection, the worker releases any lock that it may have been granted.
    timed_out.run(WorkerCommand::Close).await?;
    timed_out.network().heal();
    testbed.sleep(testbed.ttl() / 4).await;
    next.acquire().await?;
    next.release().await
}
