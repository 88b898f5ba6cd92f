use super::{Scenario, contend_with_holder, ensure_lease_remains, increment};
use crate::WorkerCommand;
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S24",
    title: "restore from a backup",
    story: "All servers are restored from a copy of their data that is older than the holder's grant, and a new \
            client requests the lock. The backup has neither the grant nor the latest fencing tokens.",
    source: "https://etcd.io/docs/v3.5/op-guide/recovery/",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

/// How many times another lock is granted after the backup. These grants advance the service's revision further than
/// the servers' own writes advance it after the restore, so the restore sets the revision back.
const GRANTS_SINCE_BACKUP: usize = 20;

async fn run(testbed: &Testbed) -> TrialResult {
    let [holder] = testbed.workers().await?;
    increment(&holder).await?;
    let backup = testbed.back_up().await?;
    increment(&holder).await?;
    for _ in 0..GRANTS_SINCE_BACKUP {
        holder.run(WorkerCommand::WarmUp).await?;
    }
    holder.acquire().await?;
    holder.read().await?;
    testbed.partition_during_recovery(&holder)?;
    // On S3, this waits just over a second. The clock of S3 advances in whole seconds, and no real restore is fast
    // enough to finish within the second of the grant.
    testbed.sleep(testbed.ttl() / 25).await;
    testbed.restore(&backup).await?;
    ensure_lease_remains(testbed, &holder)?;

    // Start a new worker, because a client that has seen tokens or revisions from after the backup might notice the
    // restore.
    let next = testbed.spawn_worker(&[]).await?;
    contend_with_holder(testbed, &holder, &next).await
}
