use super::Scenario;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S14",
    title: "recovery from a crash",
    story: "The leader crashes while the lock is free, and a client requests the lock. The deployment replaces its \
            leader if it can do so by itself. Otherwise the server is restarted immediately.",
    source: "https://etcd.io/docs/v3.5/op-guide/failures/",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [worker] = testbed.workers().await?;
    let leader = testbed.leader().await?;
    testbed.kill_server(leader)?;
    let acquiring = worker.start_acquire().await?;
    testbed.recover_from_crash(leader).await?;
    acquiring.wait().await?;
    worker.release().await
}
