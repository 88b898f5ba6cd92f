use super::Scenario;
use crate::Order;
use crate::error::Played;
use crate::testbed::Stage;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "S8",
    title: "delayed acquire request",
    story: "A client times out and releases any lock that it may have been granted. Its acquire request reaches the \
            service only after that release, which can leave an orphaned lock that no client holds.",
    source: "https://github.com/simstudioai/sim/pull/7680",
    locks: 1,
    play: |stage| Box::pin(play(stage)),
};

async fn play(s: &Stage) -> Played {
    let [gave_up, next] = s.workers().await?;
    gave_up.network().forgets_its_connections()?;
    // The request is on its way over a connection that has gone silent.
    gave_up.does(Order::AskFor(s.name(), s.ttl() / 2)).await?;
    gave_up.network().wait_for_fault().await?;
    // It gives back what it may have got, over a new connection.
    gave_up.does(Order::Close).await?;
    gave_up.network().heals();
    s.passes(s.ttl() / 4).await;
    next.acquires().await?;
    next.releases().await
}
