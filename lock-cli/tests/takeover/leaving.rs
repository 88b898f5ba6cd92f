//! A healthy process ends in the middle of a takeover.
use std::env;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::LockClient;
use lock_core::unstable::{on_takeover, takeover_status};
use lock_matrix::{Deployment, Kind, Options, until};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::process::Command;
use tokio::time::sleep;

use super::connect;
use crate::support::{Locks, TEST_TIMEOUT, finished, pid, send, within};

/// The variable that makes this program call [`leave`]. It contains a [`Task`].
pub(crate) const TASK: &str = "TAKEOVER_TEST_TASK";

const DELAY: &str = "30s";

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) enum Ending {
    /// `main` returns, which cancels acquisitions at all steps.
    Return,
    /// The same acquisitions end with `close`.
    Close,
    /// `main` returns as soon as the service has the open mark of the lock "a".
    ReturnWhileOpening,
    /// `main` returns while another thread waits out the delay of the lock "a".
    ReturnDuringDelay,
}

#[derive(Deserialize, Serialize)]
struct Task {
    url: String,
    /// Bypasses the relays.
    direct_url: String,
    ending: Ending,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn leave(task: &str) -> ExitCode {
    static IS_WAITING: AtomicBool = AtomicBool::new(false);
    let Task { url, direct_url, ending } = serde_json::from_str(task).unwrap();
    let config: LockConfig = serde_json::from_value(json!({ "url": url, "takeover_delay": DELAY })).unwrap();
    let locks = on_takeover(config.builder().unwrap(), |_, _| IS_WAITING.store(true, Ordering::Relaxed)).build();
    match ending {
        Ending::Return => print!("{}", start_takeovers(&locks).await),
        Ending::Close => {
            print!("{}", start_takeovers(&locks).await);
            assert_eq!(locks.close(TEST_TIMEOUT).await, []);
        }
        Ending::ReturnWhileOpening => {
            let observer = connect(json!(direct_url)).await;
            tokio::spawn(locks.lock("a").acquire());
            until(async || has_mark(&observer, "a").await).await;
        }
        Ending::ReturnDuringDelay => {
            let lock = locks.lock("a");
            std::thread::spawn(move || lock.acquire_blocking());
            until(async || IS_WAITING.load(Ordering::Relaxed)).await;
        }
    }
    ExitCode::SUCCESS
}

/// Starts to acquire the locks 0, 1 and so on, until the first is acquired. The others are then at the earlier steps of
/// their takeovers. Returns the number of locks.
async fn start_takeovers(locks: &LockClient) -> usize {
    let started = tokio::time::Instant::now();
    locks.lock("first").run(async |_| ()).await.unwrap();
    let interval = started.elapsed() / 20;
    let first = tokio::spawn(locks.lock("0").acquire());
    let mut count = 1;
    while !first.is_finished() {
        tokio::spawn(locks.lock(count.to_string()).acquire());
        count += 1;
        sleep(interval).await;
    }
    count
}

async fn start_distant(kind: Kind, round_trip: Duration) -> Deployment {
    let round_trip = if kind == Kind::File { None } else { Some(round_trip) };
    Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap()
}

fn direct_url(service: &Deployment) -> String {
    service.url_via("", |server| server)
}

async fn has_mark(locks: &LockClient, name: &str) -> bool {
    takeover_status(locks, name).await.unwrap().is_some()
}

async fn is_open(locks: &LockClient, name: &str) -> bool {
    takeover_status(locks, name).await.unwrap().is_some_and(|mark| !mark.was_released)
}

/// Runs [`leave`] in another process, and returns its output.
async fn run(service: &Deployment, ending: Ending) -> String {
    let task = serde_json::to_string(&Task { url: service.url(), direct_url: direct_url(service), ending }).unwrap();
    let mut child = Command::new(env::current_exe().unwrap());
    let output = within(TEST_TIMEOUT, child.env(TASK, task).kill_on_drop(true).output()).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub(super) async fn no_step_leaves_a_lock_or_an_open_mark(kind: Kind, ending: Ending) {
    let service = start_distant(kind, Duration::from_millis(70)).await;
    let count: usize = run(&service, ending).await.parse().unwrap();
    let locks = connect(json!(direct_url(&service))).await;
    assert_eq!(locks.list("").await.unwrap(), []);
    for name in 0..count {
        assert!(!is_open(&locks, &name.to_string()).await, "the mark of lock {name} of {count} is open");
    }
}

pub(super) async fn an_exit_during_the_delay_releases_the_lock(kind: Kind) {
    let service = Deployment::start(kind).await;
    let locks = connect(json!({ "url": service.url(), "takeover_delay": DELAY })).await;
    let guard = locks.lock("a").await.unwrap();
    locks.lock("a").force_release(None).await.unwrap();
    guard.extend(guard.ttl()).await.unwrap_err();

    run(&service, Ending::ReturnDuringDelay).await;
    assert_eq!(locks.list("").await.unwrap(), []);
    assert!(is_open(&locks, "a").await);
}

pub(super) async fn a_return_while_the_mark_is_opened_closes_it(kind: Kind, round_trip: Duration) {
    let service = start_distant(kind, round_trip).await;
    run(&service, Ending::ReturnWhileOpening).await;
    let locks = connect(json!(direct_url(&service))).await;
    assert_eq!(locks.list("").await.unwrap(), []);
    assert!(!is_open(&locks, "a").await);
}

pub(super) async fn a_signal_while_the_mark_is_opened_closes_it(kind: Kind, round_trip: Duration) {
    let service = start_distant(kind, round_trip).await;
    let locks = connect(json!(direct_url(&service))).await;
    let job = Locks::at(service.url()).run("a", &["--takeover-delay", DELAY], "exec sleep 60").spawn().unwrap();
    until(async || is_open(&locks, "a").await).await;
    send(Signal::TERM, pid(&job));
    let done = finished(job).await;
    assert_eq!((done.status, done.stderr.as_str()), (Some(143), ""));
    assert_eq!(locks.list("").await.unwrap(), []);
    assert!(!is_open(&locks, "a").await);
}
