//! Runs the worker example on every backend. Only the URL in its settings differs.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

#[path = "../examples/worker.rs"]
mod worker;

use std::io::Write;
use std::process::{Command, ExitCode, Stdio};

use lock_config::{Scheme, Schemes, connect};
use lock_lab::tests;
use lock_matrix::{Deployment, Kind, Tests};

/// The variable that makes this program the worker.
const IS_WORKER: &str = "WORKER_TEST_IS_WORKER";

const WORKERS: usize = 3;
const JOBS: usize = 10;

fn main() -> ExitCode {
    if std::env::var_os(IS_WORKER).is_some() {
        return match worker::main() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        };
    }
    let mut tests = Tests::default();
    tests.add(None, tests![the_matrix_has_every_built_in_backend]);
    tests.on_each(each_job_is_done_once).in_ci(Kind::FAST);
    tests.run()
}

async fn the_matrix_has_every_built_in_backend() {
    let schemes = Schemes::builtin();
    let built_in = Vec::from_iter(schemes.iter().map(Scheme::name).filter(|name| *name != "memory"));
    assert_eq!(Vec::from_iter(Kind::ALL.iter().map(|kind| kind.scheme())), built_in);
}

/// Several workers do each job once and in order, and an earlier holder's stale write is rejected.
async fn each_job_is_done_once(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let url = &deployment.url();
    let directory = tempfile::tempdir().unwrap();
    let [settings, file] = ["worker.toml", "jobs.db"].map(|name| directory.path().join(name));
    std::fs::write(&settings, format!("queue = {file:?}\nlocks = \"{url}\"\n")).unwrap();
    let queue = worker::open(&file).await.unwrap();

    let locks = connect(url).await.unwrap();
    let early = locks.lock("jobs").acquire().await.unwrap();
    worker::work(&queue, &early).await.unwrap();
    early.release().await.unwrap();

    let workers = [(); WORKERS].map(|()| {
        let mut worker = Command::new(std::env::current_exe().unwrap());
        let mut worker = worker.arg(&settings).env(IS_WORKER, "").stdin(Stdio::piped()).spawn().unwrap();
        let jobs = (0..JOBS).map(|job| format!("{job}\n")).collect::<String>();
        worker.stdin.take().unwrap().write_all(jobs.as_bytes()).unwrap();
        worker
    });
    for mut worker in workers {
        assert!(worker.wait().unwrap().success(), "a worker failed over {url}");
    }
    let results = sqlx::query_scalar("SELECT result FROM results ORDER BY result").fetch_all(&queue);
    let results: Vec<String> = results.await.unwrap();
    let all = (0..JOBS).flat_map(|job| [(); WORKERS].map(|()| format!("{job} is done")));
    assert_eq!(results, all.collect::<Vec<_>>(), "{url}");
    let stale = worker::work(&queue, &early).await.unwrap_err();
    assert!(stale.downcast_ref().is_some_and(lock_fence::Error::is_stale), "{url}: {stale}");
}
