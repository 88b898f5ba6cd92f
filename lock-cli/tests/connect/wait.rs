//! What `lockctl run --wait` covers.
use std::time::Duration;

use lock_core::Clock;
use lock_lab::Relay;
use lock_matrix::{Deployment, Kind, Options};
use serde_json::json;
use tokio::time::sleep;

use crate::support::service::{assert_failed, assert_ran, run_on};
use crate::support::{Locks, done};

pub(crate) async fn a_job_may_start_before_its_service(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    service.each_relay(Relay::refuse);
    for flags in [&[][..], &["-n"], &["-w", "0"], &["-w", "0.2"]] {
        assert_failed(&run_on(&service, "", flags).await, 69, "onnection refused");
    }
    let (done, ()) = tokio::join!(run_on(&service, "", &["-w", "1h"]), async {
        sleep(Duration::from_secs(1)).await;
        service.each_relay(Relay::heal);
    });
    assert_ran(&done);
}

pub(crate) async fn a_short_wait_acquires_a_free_lock(kind: Kind) {
    let options = Options { round_trip: Some(Duration::from_millis(100)), ..Options::default() };
    let service = Deployment::start_with(kind, options).await.unwrap();
    assert_ran(&run_on(&service, "", &["-w", "0.05"]).await);
    let locks = Locks::at(service.url());
    let configured = || {
        let mut run = locks.run("a", &[], "echo ran");
        run.env_remove("LOCK_URL").env("LOCK_CONFIG", json!({ "url": locks.url(), "wait": "50ms" }).to_string());
        run
    };
    assert_ran(&done(&mut configured()).await);
    let _holder = locks.holder("a", &[]).await;
    assert_failed(&done(&mut configured()).await, 75, "is held by");
}

pub(crate) async fn a_permanent_error_is_not_retried() {
    let service = Deployment::relayed(Kind::Redis).await;
    assert_failed(&run_on(&service, "db=999", &["-w", "1h"]).await, 78, "does not exist");
}

pub(crate) async fn time_spent_connecting_counts_against_the_wait() {
    let service = Deployment::relayed(Kind::Redis).await;
    let locks = Locks::at(format!("redis://{}", service.addresses()[0]));
    let _holder = locks.holder("a", &[]).await;
    service.each_relay(Relay::refuse);
    let clock = Clock::system();
    let started = clock.now();
    let (done, ()) = tokio::join!(run_on(&service, "", &["-w", "8"]), async {
        sleep(Duration::from_secs(5)).await;
        service.each_relay(Relay::heal);
    });
    assert_failed(&done, 75, "is held by");
    assert!(done.stderr.contains("waiting for the service"), "{done:?}");
    // A wait that began only after connecting could not end before 13 s.
    assert!(clock.now().since(started) < Duration::from_secs(13));
}
