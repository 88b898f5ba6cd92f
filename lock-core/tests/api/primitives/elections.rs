//! Leader election: terms, outages and resignation.
use std::cell::RefCell;
use std::future::pending;
use std::time::Duration;

use lock_core::{ErrorKind, LockClient, Op, TestLocks};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::{SECOND, settle};

#[tokio::test(start_paused = true)]
async fn the_work_runs_once_for_each_term_until_it_completes() {
    let locks = TestLocks::new();
    let terms = RefCell::new(Vec::new());
    let campaign = locks.client().election("leader").campaign(|lease| {
        terms.borrow_mut().push(lease.token().as_u64());
        sleep(SECOND * 10)
    });
    let depose = async {
        sleep(SECOND).await;
        locks.evict("leader").await;
        sleep(SECOND).await;
        locks.clock().jump(SECOND * 60);
    };
    let (result, ()) = tokio::join!(campaign, depose);
    assert_eq!(result.unwrap(), Some(()));
    assert_eq!(*terms.borrow(), [1, 2, 3]);
    assert_eq!(locks.client().list("").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn an_async_closure_keeps_its_state_between_terms_and_can_be_spawned() {
    let locks = TestLocks::new();
    let mut terms = Vec::new();
    let campaign = tokio::spawn(locks.client().election("leader").campaign_with(async move |lease| {
        terms.push(lease.token().as_u64());
        sleep(SECOND * 10).await;
        terms.clone()
    }));
    sleep(SECOND).await;
    locks.evict("leader").await;
    assert_eq!(campaign.await.unwrap().unwrap(), Some(vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn a_candidate_outlasts_an_outage_and_the_clients_default_wait() {
    let locks = TestLocks::new();
    let client = LockClient::builder(locks.clone()).clock(locks.clock().clone()).wait(Duration::ZERO);
    let election = client.on_runtime(Handle::current()).build().election("leader");
    let campaign = tokio::spawn(election.campaign(|_| pending::<()>()));
    settle().await;
    assert!(election.is_leader());
    for op in [Op::Extend, Op::TryAcquire, Op::Release] {
        locks.hang(op);
    }
    sleep(SECOND * 600).await;
    assert!(!election.is_leader() && !campaign.is_finished());
    locks.heal();
    sleep(SECOND * 10).await;
    assert!(election.is_leader());
}

#[tokio::test(start_paused = true)]
async fn resigning_ends_a_term_a_wait_and_a_later_campaign() {
    let locks = TestLocks::new();
    let leader = locks.client().election("leader");
    let waiter = locks.client().election("leader");
    let leading = tokio::spawn(leader.campaign(|_| pending::<()>()));
    settle().await;
    let waiting = tokio::spawn(waiter.campaign(|_| pending::<()>()));
    settle().await;
    waiter.resign();
    assert!(waiter.has_resigned() && !leader.has_resigned());
    assert_eq!(waiting.await.unwrap().unwrap(), None);
    leader.clone().resign();
    assert_eq!(leading.await.unwrap().unwrap(), None);
    assert_eq!(locks.client().list("").await.unwrap(), []);

    let requests = locks.calls(Op::TryAcquire);
    assert_eq!(leader.campaign(|_| async {}).await.unwrap(), None);
    assert_eq!(locks.calls(Op::TryAcquire), requests);
}

#[tokio::test(start_paused = true)]
async fn a_rejection_or_a_closed_client_ends_the_campaign() {
    let locks = TestLocks::new();
    let client = locks.client();
    locks.fail_next(Op::TryAcquire, ErrorKind::Denied);
    assert_eq!(client.election("leader").campaign(|_| async {}).await.unwrap_err().kind(), ErrorKind::Denied);
    let campaign = tokio::spawn(client.election("leader").campaign(|_| pending::<()>()));
    settle().await;
    client.close(SECOND).await;
    assert_eq!(timeout(SECOND, campaign).await.unwrap().unwrap().unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn campaigns_after_a_resignation_yield_to_other_tasks() {
    let election = TestLocks::new().client().election("a");
    election.resign();
    let other = tokio::spawn(async {});
    for _ in 0..1000 {
        assert_eq!(election.campaign(async |_| ()).await.unwrap(), None);
    }
    assert!(other.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_term_has_the_candidates_ttl() {
    let election = TestLocks::new().client().election("leader").ttl(SECOND * 7);
    assert_eq!(election.campaign(async |lease| lease.ttl()).await.unwrap(), Some(SECOND * 7));
}
