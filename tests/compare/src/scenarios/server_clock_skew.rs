//! Scenarios in which the service's clock differs after a failover or a restart.
use super::{Scenario, acquire_if_confirmed, contend_with_holder, ensure_lease_remains, increment};
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const FAILOVER_BEHIND: Scenario = Scenario {
    id: "S20",
    title: "failover to a clock that is behind",
    story: "The leader issues a fencing token and crashes, and a server whose clock is behind takes over. If that \
            has not received the token, and derives the next one from its clock, tokens go backwards.",
    source: "https://github.com/atomix/atomix/pull/981",
    locks: 1,
    play: |testbed| Box::pin(fail_over_behind(testbed)),
};

pub(super) const FAILOVER_AHEAD: Scenario = Scenario {
    id: "S21",
    title: "failover to a clock that is ahead",
    story: "The leader grants the lock, replicates it and crashes, and a server whose clock is ahead takes over. \
            If locks expire by the wall clock, the holder's has expired there.",
    source: "https://redis.io/docs/latest/commands/expire/",
    locks: 1,
    play: |testbed| Box::pin(fail_over_ahead(testbed)),
};

pub(super) const RESTART_BEHIND: Scenario = Scenario {
    id: "S22",
    title: "restart with a clock that is behind",
    story: "All servers crash and restart, and the leader's clock has been set back. If it kept its last fencing \
            token only in memory, and derives the next one from its clock, tokens go backwards.",
    source: "https://github.com/hazelcast/hazelcast/issues/17975",
    locks: 1,
    play: |testbed| Box::pin(restart_behind(testbed)),
};

async fn fail_over_behind(testbed: &Testbed) -> TrialResult {
    let [first, next] = testbed.workers().await?;
    // Set the leader's clock ahead, so that the clock of any successor is behind the leader's.
    testbed.set_clock_offset(testbed.leader().await?, skew_seconds(testbed))?;
    increment(&first).await?;
    testbed.stop_replication().await?;
    acquire_if_confirmed(testbed, &first).await?;
    first.read().await?;
    first.release().await?;
    // If the acquire above was not confirmed, it is still pending. Partition the worker, so that the new leader cannot
    // grant it the lock.
    testbed.partition_during_recovery(&first)?;
    testbed.fail_over().await?;

    increment(&next).await
}

async fn fail_over_ahead(testbed: &Testbed) -> TrialResult {
    let [holder, next] = testbed.workers().await?;
    // Set the leader's clock back, so that the clock of any successor is ahead of the leader's.
    testbed.set_clock_offset(testbed.leader().await?, -skew_seconds(testbed))?;
    holder.acquire().await?;
    holder.read().await?;
    // Wait until an asynchronous replica has the lock too.
    testbed.sleep(testbed.ttl() / 20).await;
    testbed.partition_during_recovery(&holder)?;
    testbed.fail_over().await?;
    ensure_lease_remains(testbed, &holder)?;

    contend_with_holder(testbed, &holder, &next).await
}

async fn restart_behind(testbed: &Testbed) -> TrialResult {
    let [first, next] = testbed.workers().await?;
    let server = testbed.leader().await?;
    testbed.set_clock_offset(server, skew_seconds(testbed))?;
    increment(&first).await?;
    let all = testbed.kill_all_servers()?;
    testbed.set_clock_offset(server, 0)?;
    testbed.restart_servers(&all).await?;

    increment(&next).await
}

/// Returns a skew that is longer than a lease, a lock delay and a recovery together.
fn skew_seconds(testbed: &Testbed) -> i64 {
    (testbed.ttl() * 5).as_secs().max(30).cast_signed()
}
