//! The application's tasks: each runs random operations, and may interrupt them at any await point.
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;

use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::api_calls::perform;
use crate::host::Hosts;
use crate::operation::Operation;
use crate::plan::{CROWD_SPEEDUP, Interruption, Plan};
use crate::random::{chance, skewed};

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
        let result = interrupt(operation.plan.interruption, pin!(perform(&operation, &client, rng.fork()))).await;
        operation.end(result);
    }
}

/// Awaits `future`, subject to `interruption`. Returns `None` if the interruption cancels the future, which the caller
/// then drops.
async fn interrupt<F: Future>(interruption: Option<Interruption>, mut future: Pin<&mut F>) -> Option<F::Output> {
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
