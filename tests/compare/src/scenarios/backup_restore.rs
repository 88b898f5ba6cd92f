use super::{Scenario, another_one_asks, ensure_lease_remains, increment};
use crate::Order;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S24",
    title: "restore from a backup",
    story: "All servers are restored from a copy of their data that is older than the holder's grant, and a new \
            client requests the lock. The backup has neither the grant nor the latest fencing tokens.",
    source: "https://etcd.io/docs/v3.5/op-guide/recovery/",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

/// Grants of another lock, which advance a revision further than a server's own writes after the restore.
const GRANTS_SINCE_BACKUP: usize = 20;

async fn play(s: &Stage) -> Played {
    let [holder] = s.workers().await?;
    increment(&holder).await?;
    let backup = s.back_up().await?;
    increment(&holder).await?;
    for _ in 0..GRANTS_SINCE_BACKUP {
        holder.does(Order::WarmUp).await?;
    }
    holder.acquires().await?;
    holder.reads().await?;
    s.partitions_during_recovery(&holder)?;
    // The clock of S3 advances in seconds, and no real restore takes less than one.
    s.passes(s.ttl() / 25).await;
    s.restore(&backup).await?;
    ensure_lease_remains(s, &holder)?;

    // A client that has seen later tokens or revisions might notice the restore.
    let next = s.spawn_worker(&[]).await?;
    another_one_asks(s, &holder, &next).await
}
