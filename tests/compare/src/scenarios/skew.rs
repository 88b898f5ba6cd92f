//! A service that continues on another clock.
use super::{Scenario, acquires_if_confirmed, another_one_asks, ensure_lease_remains, increment};
use crate::stage::Stage;
use crate::trouble::Played;

/// Longer than a lease and a recovery together.
const SKEW_SECONDS: i64 = 30;

const SOURCE: &str = "https://redis.io/docs/latest/commands/expire/";

pub(super) const FAILOVER_BEHIND: Scenario = Scenario {
    id: "S20",
    title: "failover to a clock that is behind",
    story: "The leader issues a fencing token and crashes, and a server whose clock is 30 s behind takes over. If that \
            has not received the token, and derives the next one from its clock, tokens go backwards.",
    source: SOURCE,
    locks: 1,
    play: |stage| Box::pin(fail_over_behind(stage)),
};

pub(super) const FAILOVER_AHEAD: Scenario = Scenario {
    id: "S21",
    title: "failover to a clock that is ahead",
    story: "The leader grants the lock, replicates it and crashes, and a server whose clock is 30 s ahead takes over. \
            If locks expire by the wall clock, the holder's has expired there.",
    source: SOURCE,
    locks: 1,
    play: |stage| Box::pin(fail_over_ahead(stage)),
};

pub(super) const RESTART_BEHIND: Scenario = Scenario {
    id: "S22",
    title: "restart with a clock that is behind",
    story: "A server issues a fencing token, crashes, and restarts with its clock 30 s earlier. If it kept the token \
            only in memory, and derives the next one from its clock, tokens go backwards.",
    source: SOURCE,
    locks: 1,
    play: |stage| Box::pin(restart_behind(stage)),
};

async fn fail_over_behind(s: &Stage) -> Played {
    let [first, next] = s.workers().await?;
    s.set_clock_offset(s.leader().await?, SKEW_SECONDS)?;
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
    s.set_clock_offset(s.leader().await?, -SKEW_SECONDS)?;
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
    s.set_clock_offset(server, SKEW_SECONDS)?;
    increment(&first).await?;
    s.kills_server(server)?;
    s.set_clock_offset(server, 0)?;
    s.restarts_servers(&[server]).await?;

    increment(&next).await
}
