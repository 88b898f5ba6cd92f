use std::time::Duration;

use lock_core::ExpiryClock;
use lock_lab::WallClocks;

use super::{Scenario, contend_with_holder, split_into_overlapping_majorities};
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S12",
    title: "forward clock jump",
    story: "A server's wall clock is stepped forward by more than the TTL. A lease that expires by the wall clock ends \
            immediately, while its holder is still working.",
    source: "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    // Jump 5 s further than the TTL, because a record store keeps a lock for up to 4 s longer than its TTL.
    let jump = testbed.ttl() + Duration::from_secs(5);
    if testbed.servers().all().is_empty() {
        return jump_on_the_host(testbed, jump).await;
    }
    if testbed.expiry_clock() == ExpiryClock::Client {
        return jump_on_a_client(testbed, jump).await;
    }
    let [holder, next] = testbed.workers().await?;
    let shared_server = split_into_overlapping_majorities(testbed, &holder, &next).await?;
    // In a consensus group, it is the leader that expires leases, so its clock is the one to change.
    let server = if testbed.servers().is_consensus_group() { testbed.leader().await? } else { shared_server };
    holder.acquire().await?;
    holder.read().await?;
    testbed.partition_during_recovery(&holder)?;
    testbed.set_clock_forward(server, jump).await?;

    contend_with_holder(testbed, &holder, &next).await
}

/// Runs the scenario for a deployment without servers, in which the clock that jumps is that of the clients' host.
async fn jump_on_the_host(testbed: &Testbed, jump: Duration) -> TrialResult {
    let clock = WallClocks::new(1)?;
    let holder = testbed.spawn_worker(&clock.variables(0)).await?;
    let next = testbed.spawn_worker(&clock.variables(0)).await?;
    holder.acquire().await?;
    holder.read().await?;
    testbed.set_worker_clock(&clock, jump.as_secs().cast_signed())?;

    contend_with_holder(testbed, &holder, &next).await
}

/// Runs the scenario for a backend whose locks expire by the clock of the client that requests them.
async fn jump_on_a_client(testbed: &Testbed, jump: Duration) -> TrialResult {
    let clock = WallClocks::new(1)?;
    let [holder] = testbed.workers().await?;
    let next = testbed.spawn_worker(&clock.variables(0)).await?;
    holder.acquire().await?;
    holder.read().await?;
    testbed.partition_during_recovery(&holder)?;
    testbed.set_worker_clock(&clock, jump.as_secs().cast_signed())?;

    contend_with_holder(testbed, &holder, &next).await
}
