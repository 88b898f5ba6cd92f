//! A released lockctl and the current one share a service.
use std::fs;
use std::time::Duration;

use lock_lab::SentinelGroup;
use lock_matrix::{Deployment, Kind};

use crate::support::job::{Job, assert_holders};
use crate::support::version::Version;
use crate::support::{Locks, assert_refused, done, finished};

pub(super) async fn start(kind: Kind, release: Version) -> (Deployment, Locks, Locks) {
    let deployment = Deployment::start(kind).await;
    let old = Locks::at(deployment.url()).by_version(release);
    let new = Locks::at(deployment.url());
    (deployment, old, new)
}

/// Each version excludes the other, which then acquires the lock with a higher token.
pub(crate) async fn hand_over(kind: Kind, release: Version) {
    let (_deployment, old, new) = start(kind, release).await;
    hand_over_between(&old, &new).await;
}

/// A release without namespaces rejects the field `namespace`, and reaches a lock in one by its stored name.
pub(crate) async fn share_a_namespace(kind: Kind, release: Version) {
    let (deployment, old, new) = start(kind, release).await;
    let file = new.path("locks.json");
    fs::write(&file, serde_json::json!({ "url": deployment.url(), "namespace": "staging" }).to_string()).unwrap();
    let config = ["-n", "--config", file.to_str().unwrap()];
    assert_eq!(done(&mut old.run("a", &config, "true")).await.status, Some(78));
    let holder = Job::start(&old, "@ns:staging/a").await;
    assert_refused(&new, &config).await;
    holder.finish().await;
}

/// The release connects to the primary, and the current version through the sentinels.
pub(crate) async fn hand_over_with_sentinel(kind: Kind, release: Version) {
    let group = SentinelGroup::start(Duration::from_secs(600), |setup, _| setup).await.unwrap();
    let old = Locks::at(format!("{}://{}", kind.scheme(), group.servers()[0].address())).by_version(release);
    hand_over_between(&old, &Locks::at(format!("{}?replicas=1", group.url()))).await;
}

async fn hand_over_between(old: &Locks, new: &Locks) {
    let mut holder = Job::start(old, "a").await;
    for waiter in [new, old, new] {
        let token = holder.token;
        let release = async {
            assert_refused(waiter, &["-n"]).await;
            holder.finish().await;
        };
        (holder, ()) = tokio::join!(Job::start(waiter, "a"), release);
        assert!(holder.token > token, "token {} after {token}", holder.token);
    }
    holder.finish().await;
}

/// Under contention no two commands overlap, and tokens increase strictly.
pub(crate) async fn contend(kind: Kind, release: Version) {
    const ROUNDS: usize = 10;
    let (_deployment, old, new) = start(kind, release).await;
    let script = "mkdir busy && echo $LOCK_TOKEN >>tokens && sleep 0.02 && rmdir busy";
    let work = async |locks: &Locks| {
        for _ in 0..ROUNDS {
            let done = done(locks.run("a", &["--ttl", "20s"], script).current_dir(old.path(""))).await;
            assert_eq!(done.status, Some(0), "{done:?}");
        }
    };
    tokio::join!(work(&old), work(&new), work(&old), work(&new));
    let tokens = fs::read_to_string(old.path("tokens")).unwrap();
    let tokens: Vec<u64> = tokens.lines().map(|line| line.parse().unwrap()).collect();
    assert!(tokens.len() == 4 * ROUNDS && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

/// Both versions report every holder, including those of names that the backends escape or hash.
pub(crate) async fn list_and_inspect(kind: Kind, release: Version) {
    let (_deployment, old, new) = start(kind, release).await;
    let mut jobs = Vec::new();
    for (prefix, locks) in [("new", &new), ("old", &old)] {
        for suffix in ["", "/{a} 100% ü*", &"x".repeat(150)] {
            jobs.push(Job::start(locks, &format!("{prefix}{suffix}")).await);
        }
    }
    for locks in [&old, &new] {
        assert_holders(locks, &jobs.iter().map(|job| &job.holder).collect::<Vec<_>>()).await;
    }
    for job in jobs {
        job.finish().await;
    }
    for locks in [&old, &new] {
        assert_holders(locks, &[]).await;
    }
}

/// Each version can force-release a lock of the other, whose holder reports the loss.
pub(crate) async fn force_release(kind: Kind, release: Version) {
    let (_deployment, old, new) = start(kind, release).await;
    for (holder, operator) in [(&old, &new), (&new, &old)] {
        let mut job = Job::start(holder, "a").await;
        let _keeps_it_running = job.child.stdin.take();
        let result = operator.json(&["release", "a", "--force", "--if-token", &job.token.to_string(), "--json"]).await;
        assert_eq!(result["released"], true);
        assert_eq!(finished(job.child).await.status, Some(70));
    }
}
