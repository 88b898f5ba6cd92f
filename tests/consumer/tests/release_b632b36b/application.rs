//! A service with periodic jobs and a leader.
use std::time::Duration;

use fencelock::LockClient;

const YEAR: Duration = Duration::from_secs(366 * 24 * 60 * 60);

async fn connect(url: &str) -> LockClient {
    fencelock::connect(url).await.unwrap()
}

#[tokio::test]
async fn each_job_of_a_lock_runs_until_it_has_succeeded_once() {
    let locks = connect("memory:?private=true").await;
    for name in ["backup", "vacuum"] {
        let job = locks.lock("database").job(name).every(YEAR).record_on_success();
        let run = |result: Result<u8, &'static str>| tokio::spawn(job.run_once(move |_| async move { result }));
        assert_eq!(run(Err("failed")).await.unwrap().unwrap(), Err("failed"));
        assert_eq!(run(Ok(1)).await.unwrap().unwrap(), Ok(Some(1)));
        assert_eq!(run(Ok(2)).await.unwrap().unwrap(), Ok(None));
    }
}

#[tokio::test]
async fn a_leader_s_work_borrows_from_the_caller() {
    let election = connect("memory:?private=true").await.election("leader");
    let mut tokens = Vec::new();
    let result = election.campaign_with(async |lease| tokens.push(lease.token())).await;
    assert_eq!(result.unwrap(), Some(()));
    assert_eq!(tokens.len(), 1);
}

#[tokio::test]
async fn memory_stores_are_shared_by_name() {
    let _guard = connect("memory:/one").await.lock("a").acquire().await.unwrap();
    assert!(connect("memory:/one").await.lock("a").try_acquire().await.unwrap().is_none());
    assert!(connect("memory:/other").await.lock("a").try_acquire().await.unwrap().is_some());
}
