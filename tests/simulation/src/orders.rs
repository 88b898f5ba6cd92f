//! A workload of orders that arrive at host 0 at a steady rate. Each order acquires its own lock. The check is that the
//! backlog from an outage clears soon after the outage ends.
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{Lock, Result};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::host::Hosts;
use crate::safety;
use crate::world::World;

/// How long an order waits for its lock.
const WAIT: Duration = Duration::from_secs(10);

/// Orders must be served at nearly their arrival rate once this time has passed since the end of the outage.
const RECOVERY_TIME: Duration = Duration::from_secs(15);

/// The length of the window in which served orders are counted. The window starts after `RECOVERY_TIME`.
const WINDOW: Duration = Duration::from_secs(5);

pub(crate) async fn arrive(hosts: Rc<Hosts>, interval: Duration) {
    let world = &hosts.world;
    let start = world.scenario.faults.end() + RECOVERY_TIME;
    let window = start..start + WINDOW;
    let mut orders = Vec::new();
    while world.now() < window.end {
        let lock = hosts.client(0).locks.lock(format!("order-{}", orders.len()));
        orders.push(spawn_local(serve(Arc::clone(world), lock)));
        sleep(interval).await;
    }
    let results = try_join_all(orders).await.expect("no order panics");
    let served = results.iter().flatten().filter(|served_at| window.contains(served_at)).count();
    let arrived = WINDOW.div_duration_f32(interval) as usize;
    let summary = format!("{RECOVERY_TIME:?} after the outage, {served} orders were served while {arrived} arrived");
    world.log(&[], format_args!("{summary}"));
    if served < arrived * 9 / 10 {
        world.fail(None, summary);
    }
}

/// Serves one order, and returns the time at which it was done.
async fn serve(world: Arc<World>, lock: Lock) -> Result<Duration> {
    let guard = lock.wait(WAIT).await?;
    let number = world.ledger().number_of(guard.owner()).expect("a lease needs a request");
    safety::check_within_grant(&world, number, &world.ledger().claims[number], &guard);
    guard.finish().await?;
    Ok(world.now())
}
