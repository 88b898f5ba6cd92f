//! What `lockctl run --wait` covers.
use std::time::Duration;

use lock_core::Clock;
use lock_lab::Relay;
use serde_json::json;
use tokio::time::sleep;

use crate::support::deployment::Kind;
use crate::support::service::{Service, assert_failed, assert_ran};
use crate::support::{Locks, done};

pub(crate) async fn a_job_may_start_before_its_service(kind: Kind) {
    let service = Service::start(kind).await;
    service.each_relay(Relay::refuse);
    for flags in [&[][..], &["-n"], &["-w", "0"], &["-w", "0.2"]] {
        assert_failed(&service.run("", flags).await, 69, "onnection refused");
    }
    let (done, ()) = tokio::join!(service.run("", &["-w", "1h"]), async {
        sleep(Duration::from_secs(1)).await;
        service.each_relay(Relay::heal);
    });
    assert_ran(&done);
}

pub(crate) async fn a_short_wait_acquires_a_free_lock(kind: Kind) {
    let service = Service::start(kind).await;
    service.set_round_trip(Duration::from_millis(100));
    assert_ran(&service.run("", &["-w", "0.05"]).await);
    let locks = Locks::at(service.url(""));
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
    let service = Service::start(Kind::Redis).await;
    assert_failed(&service.run("/999", &["-w", "1h"]).await, 78, "does not exist");
}

pub(crate) async fn time_spent_connecting_counts_against_the_wait() {
    let service = Service::start(Kind::Redis).await;
    let locks = Locks::at(format!("redis://{}", service.servers[0].address()));
    let _holder = locks.holder("a", &[]).await;
    service.each_relay(Relay::refuse);
    let clock = Clock::system();
    let started = clock.now();
    let (done, ()) = tokio::join!(service.run("", &["-w", "8"]), async {
        sleep(Duration::from_secs(5)).await;
        service.each_relay(Relay::heal);
    });
    assert_failed(&done, 75, "is held by");
    assert!(done.stderr.contains("waiting for the service"), "{done:?}");
    // A wait that began only after connecting could not end before 13 s.
    assert!(clock.now().since(started) < Duration::from_secs(13));
}
