//! A lock holder in its own process, which has only the environment that a test gives it.
use std::net::SocketAddr;
use std::process::{ExitCode, Stdio};

use lock_core::LockClient;
use lock_fence::{ConditionalStore, ObjectFence};
use lock_lab::{MINIO_KEYS, minio_url, soon};
use lock_s3::{S3Backend, S3Config};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::common::backend;
use crate::support::{SECOND, objects, server};

/// The first argument, which makes the test program a job.
pub(crate) const FLAG: &str = "--job";

/// Every service of AWS, including that for instance metadata, is at `address`.
pub(crate) fn command(address: SocketAddr, name: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([FLAG, name]).env_clear().env("HOME", "/nonexistent").kill_on_drop(true);
    command.envs(
        ["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"].map(|name| (name, format!("http://{address}"))),
    );
    command
}

/// Acquires the lock `name`. With the address of `data`, it also enters a fence, and writes once its input ends.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(name: &str, data: Option<&String>) -> ExitCode {
    let job = async {
        let locks = LockClient::new(S3Backend::new(S3Config::from_url(&"s3://shop/ci".parse()?)?));
        let guard = locks.lock(name).ttl(SECOND * 2).acquire().await?;
        if let Some(address) = data {
            let store = ConditionalStore::new(objects(address.parse()?)).await?;
            let fence = ObjectFence::enter_for_lock(&store, "data", &guard).await?;
            fence.write("first").await?;
            println!("{}", guard.token());
            tokio::task::spawn_blocking(|| std::io::stdin().lines().count()).await?;
            fence.write("stale").await?;
        }
        Ok::<_, Box<dyn std::error::Error>>("done".to_owned())
    };
    println!("{}", job.await.unwrap_or_else(|error| format!("{error:?}")));
    ExitCode::SUCCESS
}

pub(crate) async fn the_fence_rejects_the_write_of_a_job_that_was_paused_past_its_lease() {
    let address = server().await;
    let mut job = command(address, "paused");
    let (key_id, secret) = MINIO_KEYS;
    job.arg(address.to_string()).env("AWS_ACCESS_KEY_ID", key_id).env("AWS_SECRET_ACCESS_KEY", secret);
    let mut job = job.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(job.stdout.take().unwrap()).lines();
    let token = soon(output.next_line()).await.unwrap().unwrap();
    assert!(token.parse::<u64>().is_ok(), "{token}");
    let id = Pid::from_raw(job.id().unwrap().cast_signed()).unwrap();
    kill_process(id, Signal::STOP).unwrap();

    let guard = soon(LockClient::new(backend(&minio_url(address, "ci"))).lock("paused").acquire()).await.unwrap();
    let store = ConditionalStore::new(objects(address)).await.unwrap();
    let fence = ObjectFence::enter_for_lock(&store, "data", &guard).await.unwrap();
    assert_eq!(fence.read().await.unwrap(), "first");
    fence.write("second").await.unwrap();

    job.stdin.take();
    kill_process(id, Signal::CONT).unwrap();
    let rejection = format!("stale fencing token {token}: the resource has seen token {}", guard.token());
    assert_eq!(soon(output.next_line()).await.unwrap(), Some(rejection));
    assert_eq!(fence.read().await.unwrap(), "second");
}
