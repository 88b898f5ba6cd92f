//! However a call ends, it leaves the admission backlog. A client with a full backlog refuses all calls.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{ErrorKind, LockClient, MemoryBackend};
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use super::orders::SECOND;
use super::service::Service;

/// More calls than a new client admits.
const CALLS: usize = 300;

/// Shorter than a round trip, so no call that waits for admission gets it.
const WAIT: Duration = Duration::from_millis(20);

fn backlog(client: &LockClient) -> usize {
    let leftovers = client.leftovers();
    leftovers.iter().find(|(what, _)| *what == "calls in the backlog").map_or(0, |(_, size)| *size)
}

/// Checks that `calls` fill the backlog of `client`, and that the client is idle again after they have ended.
async fn assert_leave_the_backlog(client: &LockClient, calls: impl Iterator<Item = impl Future<Output = ()>>) {
    let while_waiting = async {
        sleep(WAIT / 2).await;
        assert_eq!(backlog(client), CALLS - 256);
    };
    tokio::join!(join_all(calls), while_waiting);
    sleep(SECOND * 10).await;
    assert_eq!(client.leftovers(), []);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_times_out_leaves_the_backlog() {
    let client = Service::new().client();
    let call = async |number: usize| {
        client.lock(number.to_string()).wait(WAIT).await.unwrap_err();
    };
    assert_leave_the_backlog(&client, (0..CALLS).map(call)).await;
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_cancelled_leaves_the_backlog() {
    let client = Service::new().client();
    let call = async |number: usize| {
        timeout(WAIT, client.lock(number.to_string())).await.unwrap_err();
    };
    assert_leave_the_backlog(&client, (0..CALLS).map(call)).await;
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_admitted_leaves_the_backlog() {
    let client = Service::new().client();
    let call = async |number: usize| drop(client.lock(number.to_string()).await.unwrap());
    assert_leave_the_backlog(&client, (0..CALLS).map(call)).await;
}

#[test]
fn a_call_whose_task_never_runs_leaves_the_backlog() {
    let runtime = Builder::new_current_thread().enable_time().build().unwrap();
    let client = LockClient::builder(MemoryBackend::new()).on_runtime(runtime.handle().clone()).build();
    drop(runtime);
    let error = futures_executor::block_on(client.lock("a").acquire()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Closed);
    assert_eq!(client.leftovers(), []);
}
