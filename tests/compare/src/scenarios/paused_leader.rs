use std::time::Duration;

use lock_lab::{Direction, Flow};

use super::Scenario;
use crate::error::{TrialError, TrialResult};
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S13",
    title: "paused leader",
    story: "The leader is paused and replaced, and then resumes and still considers itself the leader. After an \
            election, it finds that the holder's leases have expired, although they were extended through the new \
            leader. After a promotion by an operator, it keeps serving the holder.",
    source: "https://github.com/etcd-io/etcd/pull/18439",
    locks: 40,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    if testbed.servers().elected_leader().await?.is_none() && !testbed.servers().has_standby() {
        return Err(TrialError::NotApplicable("it has no leader that another server can replace"));
    }
    let [holder, next] = testbed.workers().await?;
    holder.acquire().await?;
    let mut acquiring = next.start_acquire().await?;
    // Pause the leader up to three times. etcd revokes valid leases only if it hits a race, which does not happen after
    // every pause.
    for _ in 0..3 {
        let Some(leader) = testbed.servers().elected_leader().await? else {
            // There are no elections, so an operator promotes the standby.
            testbed.pause_server(0)?;
            testbed.hand_over(&next).await?;
            testbed.resume_server(0)?;
            // Wait long enough for the grants that were replicated to the new primary to expire, and for a lock delay
            // to elapse.
            acquiring.completes_within(testbed.ttl() * 5 / 2).await?;
            break;
        };
        testbed.pause_server(leader)?;
        testbed.sleep(testbed.ttl() * 9 / 8).await;
        // Delay the responses to the holder. If it were notified of its loss immediately, the log might not show two
        // concurrent holders.
        holder.network().set_flow(Direction::ToClient, Flow::Delay(Duration::from_millis(300)))?;
        testbed.resume_server(leader)?;
        // Wait for a whole TTL. The resumed etcd leader's first revocations can be lost, and it sends the remaining
        // ones only when the first ones time out after 7 s.
        let is_granted = acquiring.completes_within(testbed.ttl()).await?;
        if is_granted {
            break;
        }
        holder.network().heal();
    }
    holder.release().await?;
    acquiring.wait().await?;
    next.release().await
}
