use std::time::Duration;

use lock_lab::{Direction, Flow};

use super::Scenario;
use crate::stage::Stage;
use crate::trouble::Played;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S13",
    title: "paused leader",
    story: "The leader is paused for longer than the TTL and replaced, while the holder keeps extending its leases. It \
            then resumes, still considers itself the leader, and finds that they have expired. From then on, responses \
            reach the holder 300 ms late, so a notification cannot hide a second holder.",
    source: "https://github.com/etcd-io/etcd/pull/18439",
    locks: 40,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [holder, next] = s.workers().await?;
    holder.acquires().await?;
    let mut waits = next.begins_to_acquire().await?;
    // etcd's fault depends on a race, and does not follow every pause.
    for _ in 0..2 {
        let leader = s.pause_leader().await?;
        s.passes(s.ttl() * 9 / 8).await;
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
