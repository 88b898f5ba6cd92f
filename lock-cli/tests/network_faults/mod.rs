//! `lockctl conformance --network-faults`.
use std::fs;
use std::time::Duration;

use lock_config::Scheme;
use lock_file::{FileBackend, FileConfig};
use lock_lab::{REDIS, tests};
use lock_matrix::Kind::{self, Redis, S3};
use lock_matrix::{Certificate, Deployment, Options, Tests};
use serde_json::Value;

use crate::support::shell::Shell;
use crate::support::{Locks, TEST_TIMEOUT, done, is_alive, print_suite_summary, within};

const PARTITION: &str = "client_outage::a_connection_that_fell_silent_is_replaced";

pub(crate) fn register(tests: &mut Tests) {
    tests.add(None, tests![a_service_that_no_relay_can_cover_is_refused]);
    tests.add(Some(REDIS), tests![a_backend_that_bypasses_the_relay_is_refused, a_run_without_the_flag_mentions_it]);
    tests.on_servers(tls_verifies_the_name_of_the_server).in_ci(&[Redis]);
    tests.on_servers(the_whole_suite_passes);
    tests.on_each(a_run_says_if_it_has_not_checked_a_store).in_ci(&[Redis, S3]);
    tests.on_each(the_whole_suite_passes_over_tls).only(&[Redis]);
    tests.on_servers(the_cases_with_faults_pass_far_from_the_server);
    tests.on_each(a_case_is_retried_if_the_grants_of_its_process_arrive_too_late).only(&[Redis]);
}

/// Runs the suite while another client holds a lock, which it must keep. Returns the cases of the report.
async fn conform(url: &str, arguments: &[&str]) -> Vec<Value> {
    let locks = Locks::at(url);
    let (_bystander, [job, _]) = locks.holder("application", &[]).await;
    let report = locks.path("report.json");
    let mut suite = locks.lockctl(&["conformance", "--suite", "latest", "--network-faults", "--fail-if-empty"]);
    let output = within(9 * TEST_TIMEOUT, suite.arg("--report").arg(&report).args(arguments).output()).await.unwrap();
    assert!(
        output.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    print_suite_summary(&output.stdout);
    assert!(is_alive(job), "the other client has lost its lock");
    let report: Value = serde_json::from_slice(&fs::read(report).unwrap()).unwrap();
    report["cases"].as_array().unwrap().clone()
}

/// Starts a service whose certificate is not valid for the relay's address.
async fn start_with_tls(kind: Kind) -> Deployment {
    let certificate = Certificate::for_names("DNS:localhost").await;
    let options = Options { tls: Some(&certificate), ..Options::default() };
    let mut service = Deployment::start_with(kind, options).await.unwrap();
    service.access.host = "localhost";
    service.access.options += "&tls_verify=true";
    service
}

async fn tls_verifies_the_name_of_the_server(kind: Kind) {
    let mut service = start_with_tls(kind).await;
    conform(&service.url(), &[PARTITION]).await;
    service.access.host = "127.0.0.1";
    let script = "lockctl conformance --network-faults --url \"$1\"";
    Shell::new().expect(script, &service.url(), 77, "certificate").await;
}

async fn the_cases_with_faults_pass_far_from_the_server(kind: Kind) {
    let round_trip = Some(Duration::from_millis(70));
    let service = Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap();
    let others = lock_conformance::cases().filter(|case| !case.needs().contains(&lock_conformance::Need::Link));
    let others = Vec::from_iter(others.map(|case| format!("--skip={}", case.name())));
    let arguments = Vec::from_iter(["--", "--exact"].into_iter().chain(others.iter().map(String::as_str)));
    assert_no_case_lacks_a_link(&conform(&service.url(), &arguments).await);
}

/// The round trip exceeds the shortest TTL of the first attempt, so a child process never gets a valid grant.
async fn a_case_is_retried_if_the_grants_of_its_process_arrive_too_late(kind: Kind) {
    let round_trip = Some(Duration::from_millis(350));
    let service = Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap();
    let cases = conform(&service.url(), &["the_lock_of_a_process_that_ends_without_a_release"]).await;
    let case = cases.iter().find(|case| case["outcome"] == "passed").unwrap();
    assert!(case["retries"][0].to_string().contains("grants arrive after their TTL"), "{case}");
}

async fn the_whole_suite_passes(kind: Kind) {
    let service = Deployment::start(kind).await;
    assert_no_case_lacks_a_link(&conform(&service.url(), &[]).await);
}

async fn the_whole_suite_passes_over_tls(kind: Kind) {
    let service = start_with_tls(kind).await;
    assert_no_case_lacks_a_link(&conform(&service.url(), &[]).await);
}

async fn a_run_says_if_it_has_not_checked_a_store(kind: Kind) {
    let service = Deployment::start(kind).await;
    let output = done(&mut Locks::at(service.url()).lockctl(&["conformance", "a_second_owner_is_refused"])).await;
    assert_eq!(output.status, Some(0), "{output:?}");
    let has_store = matches!(kind, Kind::MySql | Kind::Kubernetes | S3);
    assert_eq!(output.stdout.contains("Suite::for_store"), has_store, "{output:?}");
}

fn assert_no_case_lacks_a_link(cases: &[Value]) {
    let lacks_link = |case: &&Value| case["reason"].as_str().is_some_and(|reason| reason.contains("network faults"));
    assert_eq!(cases.iter().find(lacks_link), None);
    assert!(cases.iter().any(|case| case["name"] == PARTITION && case["outcome"] == "passed"));
}

async fn a_service_that_no_relay_can_cover_is_refused() {
    let shell = Shell::new();
    let script = "lockctl conformance --network-faults --url \"$1\"";
    for (url, reason) in [
        ("redis+sentinel://127.0.0.1:1/main", "redis+sentinel servers announce their own addresses"),
        ("valkeys+cluster://127.0.0.1:1", "valkeys+cluster servers announce their own addresses"),
        ("redis+unix:/no/such.sock", "not reached over TCP"),
        ("mysql://localhost/shop?socket=/no/such.sock", "not reached over TCP"),
        (&shell.local_url(), "not reached over TCP"),
    ] {
        shell.expect(script, url, 78, reason).await;
    }
    shell.write("c.toml", "url = 'redis://127.0.0.1:1'\nmigrate_to = 'etcd://127.0.0.1:1'");
    shell.expect("lockctl conformance --network-faults --config c.toml", "", 78, "a migration has two services").await;
}

/// Its backend ignores the host of the URL.
pub(crate) fn bypassing_scheme() -> Scheme {
    Scheme::new("bypassing", |url| Ok(FileBackend::new(FileConfig::new(url.path()))))
}

async fn a_backend_that_bypasses_the_relay_is_refused() {
    let service = Deployment::start(Redis).await;
    let directory = tempfile::tempdir().unwrap();
    let url = format!("bypassing://{}{}", service.addresses()[0], directory.path().display());
    let locks = Locks::at(url).by(std::env::current_exe().unwrap());
    let output = done(&mut locks.lockctl(&["conformance", "--network-faults"])).await;
    assert!(output.status == Some(78) && output.stderr.contains("bypasses the relay"), "{output:?}");
}

async fn a_run_without_the_flag_mentions_it() {
    let service = Deployment::start(Redis).await;
    let script = format!("lockctl conformance {PARTITION} --url \"$1\"");
    Shell::new().expect(&script, &service.url(), 0, "pass --network-faults").await;
    Shell::new().expect(&format!("{script} --fail-if-empty"), &service.url(), 1, "no conformance case ran").await;
    let local = done(&mut Locks::new().lockctl(&["conformance", PARTITION])).await;
    assert!(local.stdout.contains("cannot inject") && !local.stdout.contains("--network-faults"), "{local:?}");
}
