use std::time::Duration;

use lock_lab::{Direction, Flow};

use super::Scenario;
use crate::error::{Played, Trouble};
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S13",
    title: "paused leader",
    story: "The leader is paused and replaced, and then resumes and still considers itself the leader. After an \
            election, it finds that the holder's leases have expired, although they were extended through the new \
            leader. After a promotion by an operator, it keeps serving the holder.",
    source: "https://github.com/etcd-io/etcd/pull/18439",
    locks: 40,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    if s.servers().elected_leader().await?.is_none() && !s.servers().has_standby() {
        return Err(Trouble::NotApplicable("it has no leader that another server can replace"));
    }
    let [holder, next] = s.workers().await?;
    holder.acquires().await?;
    let mut waits = next.begins_to_acquire().await?;
    // etcd's fault depends on a race, and does not follow every pause.
    for _ in 0..3 {
        let Some(leader) = s.servers().elected_leader().await? else {
            s.pause_server(0)?;
            s.hands_over(&next).await?;
            s.resume_server(0)?;
            // Until the grants that the new primary has received expire, and a lock delay has elapsed.
            waits.is_done_within(s.ttl() * 5 / 2).await?;
            break;
        };
        s.pause_server(leader)?;
        s.passes(s.ttl() * 9 / 8).await;
        // A notification that arrives immediately could hide a second holder.
        holder.network().set_flow(Direction::ToClient, Flow::Delay(Duration::from_millis(300)))?;
        s.resume_server(leader)?;
        // etcd can lose the first revocations, and sends the others when those time out after 7 s.
        if waits.is_done_within(s.ttl()).await? {
            break;
        }
        holder.network().heals();
    }
    holder.releases().await?;
    waits.is_done().await?;
    next.releases().await
}
