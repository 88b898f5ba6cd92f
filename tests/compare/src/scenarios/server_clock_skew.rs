//! A service that continues on another clock.
use super::{Scenario, acquires_if_confirmed, another_one_asks, ensure_lease_remains, increment};
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const FAILOVER_BEHIND: Scenario = Scenario {
    id: "S20",
    title: "failover to a clock that is behind",
    story: "The leader issues a fencing token and crashes, and a server whose clock is behind takes over. If that \
            has not received the token, and derives the next one from its clock, tokens go backwards.",
    source: "https://github.com/atomix/atomix/pull/981",
    locks: 1,
    play: |stage| Box::pin(fail_over_behind(stage)),
};

pub(super) const FAILOVER_AHEAD: Scenario = Scenario {
    id: "S21",
    title: "failover to a clock that is ahead",
    story: "The leader grants the lock, replicates it and crashes, and a server whose clock is ahead takes over. \
            If locks expire by the wall clock, the holder's has expired there.",
    source: "https://redis.io/docs/latest/commands/expire/",
    locks: 1,
    play: |stage| Box::pin(fail_over_ahead(stage)),
};

pub(super) const RESTART_BEHIND: Scenario = Scenario {
    id: "S22",
    title: "restart with a clock that is behind",
    story: "All servers crash and restart, and the leader's clock has been set back. If it kept its last fencing \
            token only in memory, and derives the next one from its clock, tokens go backwards.",
    source: "https://github.com/hazelcast/hazelcast/issues/17975",
    locks: 1,
    play: |stage| Box::pin(restart_behind(stage)),
};

async fn fail_over_behind(s: &Stage) -> Played {
    let [first, next] = s.workers().await?;
    s.set_clock_offset(s.leader().await?, skew_seconds(s))?;
    increment(&first).await?;
    s.stops_replication().await?;
    acquires_if_confirmed(s, &first).await?;
    first.reads().await?;
    first.releases().await?;
    // An acquire that was not confirmed is still pending.
    s.partitions_during_recovery(&first)?;
    s.fails_over().await?;

    increment(&next).await
}

async fn fail_over_ahead(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    s.set_clock_offset(s.leader().await?, -skew_seconds(s))?;
    holder.acquires().await?;
    holder.reads().await?;
    // Until an asynchronous replica has the lock too.
    s.passes(s.ttl() / 20).await;
    s.partitions_during_recovery(&holder)?;
    s.fails_over().await?;
    ensure_lease_remains(s, &holder)?;

    another_one_asks(s, &holder, &next).await
}

async fn restart_behind(s: &Stage) -> Played {
    let [first, next] = s.workers().await?;
    let server = s.leader().await?;
    s.set_clock_offset(server, skew_seconds(s))?;
    increment(&first).await?;
    let all = s.kill_all_servers()?;
    s.set_clock_offset(server, 0)?;
    s.restarts_servers(&all).await?;

    increment(&next).await
}

/// Returns a skew that is longer than a lease, a lock delay and a recovery together.
fn skew_seconds(s: &Stage) -> i64 {
    (s.ttl() * 5).as_secs().max(30).cast_signed()
}
