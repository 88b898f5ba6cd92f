//! The stored names of a namespace, and the stored takeover marks.
use std::fs;
use std::process::Stdio;

use lock_config::LockConfig;
use lock_core::LockName;
use lock_matrix::{Deployment, Kind};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::support::version::Version;
use crate::support::{Locks, Output, TEST_TIMEOUT, finished, within};

#[derive(Deserialize)]
struct Fixture {
    job: Vec<StoredJob>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredJob {
    config: Value,
    name: String,
    #[serde(default)]
    options: Vec<String>,
    lock: String,
    mark: LockName,
    open: u64,
    closed: u64,
}

/// A job stores exactly the names and marks of the fixture, and waits if it finds the open mark.
pub(crate) async fn are_written_and_read(kind: Kind, version: Version) {
    let deployment = Deployment::start(kind).await;
    let locks = Locks::at(deployment.url()).by_version(version);
    let plain: LockConfig = serde_json::from_value(json!(deployment.url())).unwrap();
    let backend = plain.builder().unwrap().into_backend();
    let fixture: Fixture = toml::from_str(include_str!("fixtures/names.toml")).unwrap();
    for StoredJob { mut config, name, options, lock, mark, open, closed } in fixture.job {
        let file = locks.path("locks.json");
        config["url"] = deployment.url().into();
        fs::write(&file, config.to_string()).unwrap();
        let mut arguments = vec!["-n", "--ttl", "20s", "--config", file.to_str().unwrap()];
        arguments.extend(options.iter().map(String::as_str));
        let start = || locks.run(&name, &arguments, "echo $LOCK_OWNER; cat").stdin(Stdio::piped()).spawn().unwrap();

        let mut holder = start();
        assert_eq!(Output::of(&mut holder).line().await, locks.inspect(&lock).await["owner"]);
        assert_eq!(backend.raise_watermark(&mark, 0).await.unwrap(), open);
        drop(holder.stdin.take());
        assert_eq!(finished(holder).await.status, Some(0));
        assert_eq!(backend.raise_watermark(&mark, 0).await.unwrap(), closed);

        backend.clear_watermark(&mark).await.unwrap();
        backend.raise_watermark(&mark, open).await.unwrap();
        let mut successor = start();
        let mut messages = BufReader::new(successor.stderr.take().unwrap()).lines();
        let message = within(TEST_TIMEOUT, messages.next_line()).await.unwrap().unwrap();
        assert!(message.contains("did not release it"), "{message}");
    }
}
