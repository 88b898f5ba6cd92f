//! The application's tasks: each runs random operations, and may interrupt them at any await point.
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;

use fastrand::Rng;
use futures_util::future::join;
use lock_core::Result;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::api_calls::perform;
use crate::host::Hosts;
use crate::operation::Operation;
use crate::plan::{CROWD_SPEEDUP, Interruption, Plan};
use crate::random::{chance, pick, skewed, up_to};
use crate::seed::Family;

/// Runs `count` operations on `host`, one after another.
pub(crate) async fn run_task(hosts: Rc<Hosts>, host: usize, count: usize) {
    let world = &hosts.world;
    let mut rng = world.fork_rng();
    let is_in_crowd = world.scenario.is_in_crowd(host);
    let longest_gap = if is_in_crowd { world.scenario.ttl / CROWD_SPEEDUP } else { world.scenario.ttl };
    let count = if is_in_crowd { count * 8 } else { count };
    for _ in 0..count {
        if chance(&mut rng, 70) {
            sleep(skewed(&mut rng, longest_gap)).await;
        }
        let client = hosts.client(host);
        let operation = Operation::begin(world, client.number, Plan::new(&world.scenario, host, &mut rng));
        let work_rng = rng.fork();
        let work = async { interrupt(operation.plan.interruption, pin!(perform(&operation, &client, work_rng))).await };
        if world.scenario.family == Family::Orderly {
            run_process(&hosts, &operation, work, &mut rng).await;
        } else {
            operation.end(work.await);
        }
    }
    if world.scenario.family == Family::Handlers {
        // Wait for the bodies whose callers were dropped.
        sleep(world.scenario.longest_ttl() * 2).await;
    }
}

/// Runs `work` as the only operation of a process. The process closes its client or exits when the work has ended, or
/// soon after a random request.
async fn run_process(
    hosts: &Hosts,
    operation: &Operation,
    work: impl Future<Output = Option<Result<()>>>,
    rng: &mut Rng,
) {
    let world = &hosts.world;
    let max_requests = pick(rng, &[4, 8, 16, 64]);
    let requests = rng.usize(1..=max_requests);
    let delay = up_to(rng, world.scenario.latency() * 2);
    let stop = async {
        for _ in 0..requests {
            world.request_sent.notified().await;
        }
        sleep(delay).await;
    };
    let close = hosts.restart(operation.host, world.scenario.settling_time());
    let mut work = Box::pin(work);
    let result = tokio::select! {
        biased;
        result = &mut work => result,
        () = stop => {
            if chance(rng, 30) {
                // The client is closed under the running work.
                join(async { operation.end(work.await) }, close).await;
                return;
            }
            None
        }
    };
    drop(work);
    operation.end(result);
    if rng.bool() { close.await } else { hosts.exit(operation.host).await }
}

/// Awaits `future`, subject to `interruption`. Returns `None` if the interruption cancels the future, which the caller
/// then drops.
pub(crate) async fn interrupt<F: Future>(
    interruption: Option<Interruption>,
    mut future: Pin<&mut F>,
) -> Option<F::Output> {
    match interruption {
        None => Some(future.await),
        Some(Interruption::Timeout(time)) => timeout(time, future).await.ok(),
        Some(Interruption::CancelAfterYields { polls, yields }) => {
            let output = poll_at_most(polls, future).await;
            if output.is_none() {
                for _ in 0..yields {
                    yield_now().await;
                }
            }
            output
        }
        Some(Interruption::Starve { polls, time, is_dropped }) => {
            if let Some(output) = poll_at_most(polls, future.as_mut()).await {
                return Some(output);
            }
            sleep(time).await;
            if is_dropped { None } else { Some(future.await) }
        }
    }
}

async fn poll_at_most<F: Future>(mut polls: usize, mut future: Pin<&mut F>) -> Option<F::Output> {
    poll_fn(|cx| {
        polls -= 1;
        match future.as_mut().poll(cx) {
            Poll::Pending if polls == 0 => Poll::Ready(None),
            polled => polled.map(Some),
        }
    })
    .await
}
