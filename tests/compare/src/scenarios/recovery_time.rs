use super::Scenario;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S14",
    title: "recovery from a crash",
    story: "The leader crashes while the lock is free, and a client requests the lock. The deployment replaces its \
            leader if it can do so by itself. Otherwise the server is restarted immediately.",
    source: "https://etcd.io/docs/v3.5/op-guide/failures/",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [worker] = s.workers().await?;
    let leader = s.leader().await?;
    s.kills_server(leader)?;
    let waits = worker.begins_to_acquire().await?;
    s.recover_from_crash(leader).await?;
    waits.is_done().await?;
    worker.releases().await
}
