//! A `lockctl run` that holds its lock until the test ends it.
use std::process::Stdio;
use std::time::Duration;

use lock_core::Clock;
use nix::unistd::gethostname;
use serde_json::{Value, json};
use tokio::process::Child;

use super::{Locks, Output, finished};

pub(crate) const LABEL: &str = "nightly import, 100% ü";

pub(crate) struct Job {
    pub(crate) child: Child,
    pub(crate) token: u64,
    /// The fields that `inspect --json` must report.
    pub(crate) holder: Value,
}

impl Job {
    /// Returns once the lock is acquired.
    pub(crate) async fn start(locks: &Locks, name: &str) -> Self {
        Self::start_with(locks, name, &["-x"]).await
    }

    pub(crate) async fn start_shared(locks: &Locks, name: &str) -> Self {
        Self::start_with(locks, name, &["-s"]).await
    }

    /// With `--permits`, returns once the semaphore's gate is released too. The holder has the name of its slot's lock.
    pub(crate) async fn start_with(locks: &Locks, name: &str, options: &[&str]) -> Self {
        let options = [options, &["--ttl", "20s", "--label", LABEL]].concat();
        let mut run = locks.run(name, &options, "echo $LOCK_OWNER $LOCK_TOKEN ${LOCK_SLOT:+/permit/$LOCK_SLOT}; cat");
        let mut child = run.stdin(Stdio::piped()).spawn().unwrap();
        let line = Output::of(&mut child).line().await;
        let mut words = line.split(' ');
        let owner = words.next().unwrap();
        let token = words.next().unwrap().parse().unwrap();
        let slot_suffix = words.next().unwrap_or_default();
        if !slot_suffix.is_empty() {
            wait_for_release_of_gate(locks, name, &child).await;
        }
        let name = name.to_owned() + slot_suffix;
        let holder = json!({
            "name": name, "owner": owner, "token": token, "label": LABEL,
            "host": gethostname().unwrap().to_str(), "pid": child.id(),
        });
        Self { child, token, holder }
    }

    /// Ends the command, and asserts that it held the lock to the end.
    pub(crate) async fn finish(mut self) {
        drop(self.child.stdin.take());
        let done = finished(self.child).await;
        assert_eq!(done.status, Some(0), "{done:?}");
    }
}

/// lockctl releases the gate of a semaphore in the background, while the command starts.
async fn wait_for_release_of_gate(locks: &Locks, semaphore: &str, lockctl: &Child) {
    let clock = Clock::system();
    // Half the gate's TTL, so that an expiry does not count as a release.
    let deadline = clock.now() + Duration::from_secs(3);
    loop {
        let is_overdue = clock.now() >= deadline;
        let holder = locks.inspect(&format!("{semaphore}/gate")).await;
        if holder["pid"] != lockctl.id().unwrap() {
            return;
        }
        assert!(!is_overdue, "the gate was not released: {holder:#}");
    }
}

/// Asserts that `list` shows exactly these holders, and that `inspect` shows each of them.
pub(crate) async fn assert_holders(locks: &Locks, expected: &[&Value]) {
    let listed = locks.json(&["list", "--json"]).await;
    assert_eq!(listed.as_array().unwrap().len(), expected.len(), "{listed:#}");
    for (index, holder) in expected.iter().enumerate() {
        for shown in [&listed[index], &locks.inspect(holder["name"].as_str().unwrap()).await] {
            for (field, value) in holder.as_object().unwrap() {
                assert_eq!(&shown[field], value, "{field} in {shown:#}");
            }
            assert!(shown["since"].is_string(), "{shown:#}");
            // ZooKeeper does not expose the remaining time of a session.
            assert!(shown["remaining_ms"].is_u64() || locks.url().starts_with("zookeeper"), "{shown:#}");
        }
    }
}
