//! A transient failure at the start of a job is retried, also without a wait.
use std::time::Duration;

use futures_util::future::join_all;
use lock_lab::{Relay, mysql_query};
use lock_matrix::{Deployment, Kind, interceptor, until};

use super::fault_proxy::{Fault, FaultProxy};
use crate::support::service::{assert_failed, assert_ran, run_on};
use crate::support::{Locks, done};

/// Runs a job for each of its requests, with a new name and with that request failing.
async fn fail_each_request(service: &Deployment, fault: Fault, flags: &[&str]) {
    let proxy = FaultProxy::start(service, fault).await;
    let locks = Locks::at(&proxy.url);
    let observer = lock_config::connect(&service.url()).await.unwrap();
    for n in 1.. {
        proxy.fail(n);
        let name = format!("job{}{n}", flags.concat());
        let run = done(&mut locks.run(&format!("{name}-"), flags, "echo ran")).await;
        assert_eq!((run.status, run.stdout.as_str()), (Some(0), "ran\n"), "{flags:?}, request {n}: {run:?}");
        assert_eq!(observer.list("").await.unwrap(), [], "{flags:?}, request {n}: {run:?}");
        if !proxy.has_failed() {
            return assert!(n > 3, "the job has sent only {} requests", n - 1);
        }
    }
}

pub(super) async fn a_job_runs_once_whichever_request_fails(kind: Kind, fault: Fault) {
    let service = Deployment::start(kind).await;
    fail_each_request(&service, fault, &["-n"]).await;
    fail_each_request(&service, fault, &[]).await;
}

pub(super) async fn periodic_jobs_permits_and_sets_survive_any_lost_response(kind: Kind) {
    let service = Deployment::start(kind).await;
    // With such a long period, none ends during the test.
    let periodic = ["-n", "--once-per", "366d"];
    for flags in [&periodic[..], &["-w", "0.01", "--permits", "1"], &["-n", "--also", "other"]] {
        fail_each_request(&service, Fault::LoseResponse, flags).await;
    }
}

pub(super) async fn connect_retries_a_short_lived_error(kind: Kind) {
    let service = Deployment::start(kind).await;
    let proxy = FaultProxy::start(&service, Fault::LoseRequest).await;
    proxy.fail(1);
    let locks = lock_config::connect(&proxy.url).await.unwrap();
    locks.lock("a").run(|_| async {}).await.unwrap();
    assert!(proxy.has_failed());
}

/// With these timeouts, retries would outlast the test.
pub(super) async fn a_refused_connection_is_not_retried(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    service.each_relay(Relay::refuse);
    for flags in [&[][..], &["-n"]] {
        assert_failed(&run_on(&service, "op_timeout=1h", flags).await, 69, "onnection refused");
    }
}

pub(super) async fn a_short_lived_error_does_not_make_a_job_wait_for_a_holder(kind: Kind) {
    let service = Deployment::start(kind).await;
    let _holder = Locks::at(service.url()).holder("a", &[]).await;
    let proxy = FaultProxy::start(&service, Fault::LoseResponse).await;
    for n in 1.. {
        proxy.fail(n);
        assert_failed(&done(&mut Locks::at(&proxy.url).run("a", &["-n"], "echo ran")).await, 75, "is held by");
        if !proxy.has_failed() {
            return;
        }
    }
}

pub(super) async fn a_job_waits_as_long_as_the_server_requests() {
    let service = Deployment::start(Kind::S3).await;
    // The first is a check, and the second is the grant.
    for is_throttled in [|it: &interceptor::Request| it.head.contains("list-type"), interceptor::Request::grants] {
        let mut response = Some(interceptor::response("503 Slow Down\r\nRetry-After: 2", "<Code>SlowDown</Code>"));
        let rule = move |request: &mut interceptor::Request| response.take_if(|_| is_throttled(request));
        let (address, log) = interceptor::start(service.addresses()[0], rule).await;
        assert_ran(&done(&mut Locks::at(service.url_via("", |_| address)).run("a", &["-n"], "echo ran")).await);
        let log = log.lock().unwrap();
        let throttled = log.iter().position(is_throttled).unwrap();
        assert!(log[throttled + 1].started - log[throttled].started >= Duration::from_secs(2));
    }
}

/// The failures end around the time at which lockctl would explain a wait.
pub(super) async fn a_long_stall_neither_skips_a_job_nor_sends_mail() {
    let service = Deployment::start(Kind::S3).await;
    let jobs = (0..12).map(async |job| {
        let mut first_request = None;
        let rule = move |request: &mut interceptor::Request| {
            let elapsed = request.started - *first_request.get_or_insert(request.started);
            let is_throttled = request.grants() && elapsed < Duration::from_millis(1500 + job * 200);
            if is_throttled { Some(interceptor::response("503 Slow Down", "<Code>SlowDown</Code>")) } else { None }
        };
        let (address, _) = interceptor::start(service.addresses()[0], rule).await;
        let flags = if job % 2 == 0 { &["-n"][..] } else { &["-w", "0"] };
        let run = done(&mut Locks::at(service.url_via("", |_| address)).run(&job.to_string(), flags, "echo ran")).await;
        assert_eq!((run.status, run.stdout.as_str(), run.stderr.as_str()), (Some(0), "ran\n", ""));
    });
    join_all(jobs).await;
}

pub(super) async fn a_job_outlasts_the_lock_of_a_backup() {
    let service = Deployment::start(Kind::MySql).await;
    let server = service.addresses()[0];
    assert_ran(&run_on(&service, "", &[]).await);
    let jobs = async {
        until(async || mysql_query(server, "SHOW PROCESSLIST").await.unwrap().contains("DO SLEEP")).await;
        let locks = Locks::at(service.url());
        let mut periodic = locks.run("b", &["-n", "--once-per", "366d"], "echo ran");
        tokio::join!(run_on(&service, "", &["-n"]), done(&mut periodic))
    };
    let (backup, (plain, periodic)) =
        tokio::join!(mysql_query(server, "FLUSH TABLES WITH READ LOCK; DO SLEEP(4)"), jobs);
    backup.unwrap();
    assert_ran(&plain);
    assert_ran(&periodic);
}
