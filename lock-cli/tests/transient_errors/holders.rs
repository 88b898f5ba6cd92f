//! A client that has worked keeps retrying, and reports the cause if it loses its lock.
use std::fs;
use std::time::Duration;

use lock_core::ErrorKind;
use lock_lab::Relay;
use lock_matrix::{Certificate, Deployment, Kind, Options, PASSWORD, interceptor, until};
use serde_json::json;
use tokio::time::sleep;

use crate::support::service::{assert_failed, assert_ran, connect_to};
use crate::support::{Locks, TEST_TIMEOUT, done, finished, within};

pub(super) async fn a_waiter_outlasts_rejected_logins_and_backs_off(kind: Kind) {
    const REJECTED_FOR: u64 = 8;
    let service = Deployment::start_with(kind, Options { has_password: true, ..Options::relayed() }).await.unwrap();
    let holder = lock_config::connect(&service.url_via("", |address| address)).await.unwrap();
    let held = holder.lock("a").ttl(Duration::from_secs(60)).acquire().await.unwrap();
    // With such a TTL, a waiter retries several times per second.
    let lock = connect_to(&service, json!({ "ttl": "2s" })).await.lock("a");
    let (acquired, ()) = tokio::join!(within(TEST_TIMEOUT * 4, lock.acquire()), async {
        sleep(Duration::from_secs(2)).await;
        service.set_password("hunter2-second").await;
        service.each_relay(Relay::reset);
        sleep(Duration::from_secs(2)).await;
        let before = service.relays[0].counts();
        sleep(Duration::from_secs(REJECTED_FOR)).await;
        let after = service.relays[0].counts();
        service.set_password(PASSWORD).await;
        drop(held);
        // Over HTTP, each request is a login, and a call tries up to three sets of credentials.
        let writes = after.to_server.chunks - before.to_server.chunks;
        let connections = after.connections - before.connections;
        let (logins, limit) = match kind {
            // TLS takes two writes to open a connection, and one to close it.
            Kind::Kubernetes => (writes.saturating_sub(connections * 3), (REJECTED_FOR + 1) * 3),
            Kind::S3 => (writes, (REJECTED_FOR + 1) * 3),
            _ => (connections, REJECTED_FOR),
        };
        assert!((1..=limit).contains(&logins), "{logins} logins in {REJECTED_FOR} s: {before:?}, {after:?}");
    });
    assert!(acquired.unwrap().is_held());
}

pub(super) async fn a_holder_keeps_its_certificates_if_their_files_disappear(kind: Kind) {
    let certificate = Certificate::signed();
    let service = Deployment::with_tls(kind, &certificate).await;
    let ca = tempfile::NamedTempFile::new().unwrap();
    fs::copy(certificate.ca(), &ca).unwrap();
    let url = service.url_with(&format!("ca={}", ca.path().display()));
    let guard = lock_config::connect(&url).await.unwrap().lock("a").acquire().await.unwrap();
    ca.close().unwrap();
    service.each_relay(Relay::reset);
    until(async || guard.extend(guard.ttl()).await.is_ok()).await;
    guard.finish().await.unwrap();
    assert_eq!(lock_config::connect(&url).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
}

pub(super) async fn a_loss_names_the_failure_and_the_server(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let refuse = |relay: &Relay| {
        relay.refuse();
        relay.reset();
    };
    for fault in [Relay::black_hole, refuse] {
        service.each_relay(Relay::heal);
        let name = fastrand::u64(..).to_string();
        let (job, _) = Locks::at(service.url()).holder(&format!("job {name}"), &["--ttl", "4s"]).await;
        let lock = connect_to(&service, json!({ "ttl": "4s" })).await.lock(name);
        let run = lock.run(|_| async {
            service.each_relay(fault);
            std::future::pending::<()>().await;
        });
        let error = within(TEST_TIMEOUT, run).await.unwrap_err();
        let job = finished(job).await;
        assert_eq!(error.kind(), ErrorKind::Lost);
        assert_failed(&job, 70, "the last extension failed");
        for message in [&error.to_string(), job.stderr.lines().last().unwrap()] {
            let (_, failure) = message.split_once("the last extension failed: ").expect(message);
            assert!(service.relays.iter().any(|relay| failure.contains(&relay.address().to_string())), "{message}");
        }
    }
}

/// A gateway sends the `n`th write twice, so the client gets a conflict with its own write.
pub(super) async fn a_resent_write_does_not_fail_a_job() {
    let service = Deployment::start(Kind::S3).await;
    let server = service.addresses()[0];
    for n in 1.. {
        let mut writes = 0;
        let resend = move |request: &mut interceptor::Request| {
            if request.method() == "PUT" {
                writes += 1;
                if writes == n {
                    request.forward_blocking(server).unwrap();
                }
            }
            None
        };
        let (address, log) = interceptor::start(server, resend).await;
        let locks = Locks::at(service.url_via("", |_| address));
        assert_ran(&done(&mut locks.run(&format!("job{n}"), &["-n"], "echo ran")).await);
        if log.lock().unwrap().iter().filter(|request| request.method() == "PUT").count() < n {
            return assert!(n > 3);
        }
    }
}
