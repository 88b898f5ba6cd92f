//! Which responses a client waits for. A relay holds the responses back, so these tests measure no time.
use std::cell::Cell;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::join_all;
use lock_config::Schemes;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, Holder, LockClient, LockName, Release, Result, Watching,
    async_trait,
};
use lock_lab::{Direction, Flow, soon};
use lock_matrix::{Deployment, Kind, until};

/// A backend without watches. The request of a holder's watch starts on a timer. If the relay held its response back,
/// PostgreSQL's next request would wait for it.
#[derive(Debug)]
struct Unwatched(Arc<dyn Backend>);

#[async_trait]
impl Backend for Unwatched {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&*self.0)
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.0.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.0.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.0.inspect(name).await
    }

    async fn watch(&self, _: &Claim, _: Watching) {
        std::future::pending().await
    }

    fn can_pipeline_hand_off(&self) -> bool {
        self.0.can_pipeline_hand_off()
    }
}

async fn warm_client(url: &str) -> LockClient {
    warm_up(lock_config::connect(url).await.unwrap()).await
}

async fn unwatched_client(url: &str) -> LockClient {
    let backend = Schemes::builtin().builder(url).unwrap().into_backend();
    warm_up(LockClient::new(Unwatched(backend))).await
}

/// Connects the client, and runs each kind of request once.
async fn warm_up(client: LockClient) -> LockClient {
    client.lock("warm-up").run(async |_| ()).await.unwrap();
    client
}

fn set(service: &Deployment, direction: Direction, flow: Flow) {
    service.each_relay(|relay| relay.set(direction, flow));
}

pub(crate) async fn a_new_name_is_acquired_in_one_round_trip(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let client = unwatched_client(&service.url()).await;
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
    let lock = unwatched_client(&service.url()).await.lock("a");
    let observed = warm_client(&service.url_via("", |server| server)).await.lock("a");
    let first = lock.acquire().await.unwrap();
    let mut second = Box::pin(lock.acquire());
    assert!(second.as_mut().now_or_never().is_none());
    // The client's thread starts calls in order, so the second task is waiting once this call returns.
    lock.inspect().await.unwrap();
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
