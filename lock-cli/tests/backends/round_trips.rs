//! Which responses a client waits for. A relay holds the responses back, so these tests measure no time.
use std::cell::Cell;

use futures_util::future::join_all;
use futures_util::poll;
use lock_core::{LockClient, Release};
use lock_lab::{Direction, Flow, soon};
use lock_matrix::{Deployment, Kind, until};

/// Returns a client that has connected, and has run each kind of request once.
async fn warm_client(url: &str) -> LockClient {
    let client = lock_config::connect(url).await.unwrap();
    client.lock("warm-up").run(async |_| ()).await.unwrap();
    client
}

fn set(service: &Deployment, direction: Direction, flow: Flow) {
    service.each_relay(|relay| relay.set(direction, flow));
}

pub(crate) async fn a_new_name_is_acquired_in_one_round_trip(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let client = warm_client(&service.url()).await;
    let observed = warm_client(&service.url_via("", |server| server)).await.lock("new");
    set(&service, Direction::ToClient, Flow::Hold);
    let acquire = tokio::spawn(client.lock("new").acquire());
    until(async || observed.inspect().await.unwrap().is_some()).await;
    let stored = observed.inspect().await.unwrap().unwrap();
    set(&service, Direction::ToServer, Flow::Hold);
    set(&service, Direction::ToClient, Flow::Pass);
    assert_eq!(Some(soon(acquire).await.unwrap().unwrap().token()), stored.token);
}

pub(crate) async fn the_next_task_acquires_before_the_release_has_a_response(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let lock = warm_client(&service.url()).await.lock("a");
    let observed = warm_client(&service.url_via("", |server| server)).await.lock("a");
    let first = lock.acquire().await.unwrap();
    let mut second = Box::pin(lock.acquire());
    assert!(poll!(&mut second).is_pending());
    set(&service, Direction::ToClient, Flow::Hold);
    let hand_off = async {
        until(async || observed.inspect().await.unwrap().is_some_and(|holder| holder.token > Some(first.token())))
            .await;
        set(&service, Direction::ToClient, Flow::Pass);
    };
    let (released, ()) = tokio::join!(first.release(), hand_off);
    assert_eq!(released.unwrap(), Release::Released);
    soon(second).await.unwrap().finish().await.unwrap();
}

pub(crate) async fn the_tasks_of_one_client_do_not_starve_another_client(kind: Kind) {
    let service = Deployment::start(kind).await;
    let busy = warm_client(&service.url()).await.lock("a");
    let other = warm_client(&service.url()).await.lock("a");
    let last_token = Cell::new(None);
    let is_held = Cell::new(false);
    let hold = async |lock: &lock_core::Lock| {
        let guard = lock.acquire().await.unwrap();
        assert!(!is_held.replace(true) && last_token.replace(Some(guard.token())) < Some(guard.token()));
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        is_held.set(false);
        guard.finish().await.unwrap();
    };
    let keep_busy = async |_| loop {
        hold(&busy).await;
    };
    let ten_holds = async {
        for _ in 0..10 {
            soon(hold(&other)).await;
        }
    };
    tokio::select! {
        biased;
        _ = join_all((0..4).map(keep_busy)) => unreachable!("the tasks never stop"),
        () = ten_holds => {}
    }
}
