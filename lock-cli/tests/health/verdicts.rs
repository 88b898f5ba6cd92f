//! Compares the health check and doctor with what happens to real locks.
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_config::LockConfig;
use lock_core::{LockClient, OwnerId};
use lock_matrix::until;
use serde_json::Value;

use crate::support::{done, lockctl};

pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// Asserts that the health check and doctor pass, fail after `set_fault(true)`, and pass after `set_fault(false)`.
/// `config` is a URL or a table. The error of the health check has to contain one of the `causes`.
pub(super) async fn assert_both_follow(config: impl Into<Value>, causes: &[&str], set_fault: impl AsyncFn(bool)) {
    let config = config.into();
    let connect = async || serde_json::from_value::<LockConfig>(config.clone()).unwrap().connect().await.unwrap();
    let (checked, witness) = (connect().await, connect().await);
    let table = if config.is_string() { serde_json::json!({ "url": config }) } else { config.clone() };
    let run = async |args: &[&str]| done(lockctl().args(args).env("LOCK_CONFIG", table.to_string())).await;
    let assert_doctor_passes = async || {
        let doctor = run(&["doctor"]).await;
        assert!(matches!(doctor.status, Some(0 | 1)) && doctor.stdout.contains("can be acquired now"), "{doctor:?}");
    };

    until(async || can_lock(&witness).await).await;
    checked.check_health(TIMEOUT).await.unwrap();
    assert_doctor_passes().await;

    set_fault(true).await;
    // Some servers apply a change with a delay.
    until(async || !can_lock(&witness).await).await;
    let (health, doctor) = tokio::join!(checked.check_health(TIMEOUT), run(&["doctor"]));
    let error = health.unwrap_err().to_string();
    assert!(causes.iter().any(|cause| error.contains(cause)), "expected one of {causes:?}: {error}");
    assert!(doctor.status > Some(1) && doctor.stdout.contains("failed the preflight checks"), "{doctor:?}");
    checked.check_health(TIMEOUT).await.unwrap_err();

    set_fault(false).await;
    // This client may have to reconnect too.
    until(async || can_lock(&witness).await && can_lock(&checked).await).await;
    checked.check_health(TIMEOUT).await.unwrap();
    assert_doctor_passes().await;
}

/// Returns whether locks with new names can be acquired and released. Each primary of a Redis Cluster gets one.
async fn can_lock(locks: &LockClient) -> bool {
    let cycle = async |tag| {
        let guard = locks.lock(format!("{{{tag}}}{}", OwnerId::random())).try_acquire().await?;
        match guard {
            Some(guard) => guard.release().await.map(|_| true),
            None => Ok(false),
        }
    };
    try_join_all(["a", "b", "c"].map(cycle)).await.is_ok_and(|granted| !granted.contains(&false))
}
