use lock_lab::WallClocks;

use super::{Scenario, increment};
use crate::error::TrialResult;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S23",
    title: "client clock that is behind",
    story: "The next holder's wall clock is 30 s behind that of the first. If clients use their time as the fencing \
            token, tokens go backwards, and a fenced resource rejects the holder.",
    source: "https://aphyr.com/posts/299-the-trouble-with-timestamps",
    locks: 1,
    play: |testbed| Box::pin(run(testbed)),
};

async fn run(testbed: &Testbed) -> TrialResult {
    let [first] = testbed.workers().await?;
    increment(&first).await?;

    let clock = WallClocks::new(1)?;
    testbed.set_worker_clock(&clock, -30)?;
    let next = testbed.spawn_worker(&clock.variables(0)).await?;
    increment(&next).await
}
