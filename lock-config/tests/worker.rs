//! The example on every service. Only the line with the service changes in its settings.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

#[path = "../examples/worker.rs"]
mod worker;

use std::io::Write;
use std::process::{Command, ExitCode, Stdio};

use lock_config::connect;
use lock_lab::{ETCD, POSTGRES, REDIS, Server, ZOOKEEPER, etcd, postgres, redis, run_tests_with, tests, zookeeper};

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
    let [file, redis, redlock, etcd, zookeeper, postgres] =
        tests![over_a_file, over_one_redis, over_three_redis, over_etcd, over_zookeeper, over_postgres];
    run_tests_with([
        (None, file),
        (Some(REDIS), redis),
        (Some(REDIS), redlock),
        (Some(ETCD), etcd),
        (Some(ZOOKEEPER), zookeeper),
        (Some(POSTGRES), postgres),
    ])
}

async fn over_a_file() {
    let directory = tempfile::tempdir().unwrap();
    assert_works(&format!("file:{}", directory.path().join("locks").display())).await;
}

async fn over_one_redis() {
    let server = Server::start(redis).await.unwrap();
    assert_works(&format!("redis://{}", server.address())).await;
}

async fn over_three_redis() {
    let servers = Server::start_together(|ports: [_; 3]| ports.map(redis)).await.unwrap();
    let [a, b, c] = servers.each_ref().map(Server::address);
    assert_works(&format!("redlock://{a},{b},{c}")).await;
}

async fn over_etcd() {
    let [server] = Server::start_together(|[client, peer]| etcd([client], [peer])).await.unwrap();
    assert_works(&format!("etcd://{}", server.address())).await;
}

async fn over_zookeeper() {
    let [server] =
        Server::start_together(|[client, peer, election]| zookeeper([client], [peer], [election])).await.unwrap();
    assert_works(&format!("zookeeper://{}", server.address())).await;
}

async fn over_postgres() {
    let server = Server::start(postgres).await.unwrap();
    assert_works(&format!("postgresql://postgres@{}/postgres?connect_timeout=0", server.address())).await;
}

/// Several workers do each job once and in order, and a holder that came before them is refused.
async fn assert_works(url: &str) {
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
