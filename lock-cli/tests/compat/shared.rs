//! `lockctl run -s`, alone and beside a release.

use lock_matrix::{Deployment, Kind};
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};

use crate::support::job::{Job, assert_holders};
use crate::support::version::Version;
use crate::support::{Locks, assert_refused, descendants, done, finished, pid};

async fn start_readers(locks: &Locks) -> [Job; 2] {
    [Job::start_shared(locks, "a").await, Job::start_shared(locks, "a").await]
}

/// A writer of `version` and the current readers exclude each other in both orders, and wake each other.
pub(crate) async fn exclude_a_writer(kind: Kind, version: Version) {
    let deployment = Deployment::start(kind).await;
    let old = Locks::at(deployment.url()).by_version(version);
    let new = Locks::at(deployment.url());
    let writer = Job::start(&old, "a").await;
    let first_token = writer.token;
    let release = async {
        assert_refused(&new, &["-sn"]).await;
        writer.finish().await;
    };
    let (one, other, ()) = tokio::join!(Job::start_shared(&new, "a"), Job::start_shared(&new, "a"), release);
    let tokens = [one.token, other.token];
    assert!(!old.inspect("a").await.is_null());
    assert_eq!(old.json(&["list", "--json"]).await[0]["name"], "a");

    let release = async {
        for reader in [one, other] {
            assert_refused(&old, &["-n"]).await;
            // This fails if the waiting writer has removed the grant.
            reader.finish().await;
        }
    };
    let (writer, ()) = tokio::join!(Job::start(&old, "a"), release);
    assert!(tokens.iter().all(|token| (first_token + 1..writer.token).contains(token)), "{tokens:?}");
    writer.finish().await;
}

/// Under contention, no reader overlaps with a writer of `release`.
pub(crate) async fn contend(kind: Kind, release: Version) {
    let deployment = Deployment::start(kind).await;
    let old = Locks::at(deployment.url()).by_version(release);
    let new = Locks::at(deployment.url());
    let read = "touch read.$$ && sleep 0.02 && test ! -e busy && rm read.$$";
    let write = "mkdir busy && sleep 0.02 && test -z \"$(find . -name 'read.*')\" && rmdir busy";
    let work = async |locks: &Locks, options: &[&str], script| {
        for _ in 0..10 {
            let done = done(locks.run("a", options, script).current_dir(old.path(""))).await;
            assert_eq!(done.status, Some(0), "{done:?}");
        }
    };
    tokio::join!(work(&old, &[], write), work(&new, &["-s"], read), work(&old, &[], write), work(&new, &["-s"], read));
}

/// A release's force-release ends the first reader on etcd and ZooKeeper, and all of them elsewhere.
pub(crate) async fn are_force_released_by(kind: Kind, release: Version) {
    let deployment = Deployment::start(kind).await;
    let old = Locks::at(deployment.url()).by_version(release);
    for (index, reader) in start_readers(&Locks::at(deployment.url())).await.into_iter().enumerate() {
        if index == 0 || matches!(kind, Kind::Etcd | Kind::ZooKeeper) {
            assert_refused(&old, &["-n"]).await;
            assert_eq!(old.json(&["release", "a", "--force", "--json"]).await["released"], true);
        }
        assert_is_lost(reader).await;
    }
    Job::start(&old, "a").await.finish().await;
}

/// On the file backend, a release waits for the deadline of a reader that has died, and the current version does not.
pub(crate) async fn a_dead_reader_blocks(kind: Kind, release: Version) {
    let deployment = Deployment::start(kind).await;
    let old = Locks::at(deployment.url()).by_version(release);
    let new = Locks::at(deployment.url());
    let kill_reader = async |ttl: &str| {
        let (reader, _) = new.holder("a", &["-s", "--ttl", ttl]).await;
        let processes = [vec![pid(&reader)], descendants(pid(&reader))].concat();
        // All are stopped first, or lockctl or its watchdog would release the lock.
        for signal in [Signal::STOP, Signal::KILL] {
            for process in &processes {
                let _ = kill_process(*process, signal);
            }
        }
        lock_matrix::until(async || new.inspect("a").await.is_null()).await;
    };
    kill_reader("1h").await;
    assert_refused(&old, &["-n"]).await;
    Job::start(&new, "a").await.finish().await;
    kill_reader("1h").await;
    assert_eq!(new.json(&["release", "a", "--force", "--json"]).await["released"], false);
    Job::start(&old, "a").await.finish().await;
    kill_reader("2s").await;
    Job::start(&old, "a").await.finish().await;
}

/// Between the last reader and a waiting writer, the lock has no holder that could be named.
pub(crate) async fn are_refused_for_a_paused_writer(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let locks = Locks::at(deployment.url());
    let reader = Job::start_shared(&locks, "a").await;
    let writer = locks.run("a", &[], "true").spawn().unwrap();
    while done(&mut locks.run("a", &["-sn"], "true")).await.status == Some(0) {}
    kill_process(pid(&writer), Signal::STOP).unwrap();
    reader.finish().await;
    let refused = assert_refused(&locks, &["-sn"]).await;
    assert!(refused.stderr.ends_with("reserved for one that is waiting\n"), "{refused:?}");
}

async fn assert_is_lost(mut job: Job) {
    let _keeps_it_running = job.child.stdin.take();
    assert_eq!(finished(job.child).await.status, Some(70));
}

pub(crate) async fn are_shown_and_force_released(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let locks = Locks::at(deployment.url());
    let [one, other] = start_readers(&locks).await;
    let mut readers = [one, other, Job::start_shared(&locks, "a").await];
    // Readers are shown in the order of their tokens, which on Redlock can differ from the order of their grants.
    readers.sort_by_key(|reader| reader.token);
    let [first, second, third] = readers;
    let writer = Job::start(&locks, "b").await;
    assert_holders(&locks, &[&first.holder, &writer.holder]).await;
    let summary = |lock: &Value| {
        Value::from_iter(lock["holders"].as_array().unwrap().iter().map(|it| json!([it["token"], it["mode"]])))
    };
    let readers = json!([[first.token, "shared"], [second.token, "shared"], [third.token, "shared"]]);
    let listed = locks.json(&["list", "--json"]).await;
    assert_eq!([summary(&locks.inspect("a").await), summary(&listed[0])], [readers.clone(), readers]);
    assert_eq!(summary(&listed[1]), json!([[writer.token, "exclusive"]]));
    for (command, word) in [(&["inspect", "a"][..], "in shared mode"), (&["list"], " shared\n")] {
        let shown = done(&mut locks.lockctl(command)).await.stdout;
        assert_eq!(shown.matches(word).count(), 3, "{shown}");
    }

    let refused = assert_refused(&locks, &["-sn", "--also", "b"]).await;
    assert!(refused.stderr.starts_with("lockctl: lock \"b\" is held by"), "{refused:?}");

    locks.json(&["release", "a", "--force", "--if-token", &second.token.to_string(), "--json"]).await;
    assert_is_lost(second).await;
    assert_eq!(summary(&locks.inspect("a").await), json!([[first.token, "shared"], [third.token, "shared"]]));
    locks.json(&["release", "a", "--force", "--json"]).await;
    tokio::join!(assert_is_lost(first), assert_is_lost(third), writer.finish());
}

/// A waiting writer refuses new readers, including a nested one, for which it would wait forever.
pub(crate) async fn give_way_to_a_writer(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let locks = Locks::at(deployment.url());
    let outer = Job::start_shared(&locks, "a").await;
    let nested = async |options: &[&str]| {
        done(locks.run("a", options, "echo $LOCK_MODE").env("LOCK_OWNER", outer.holder["owner"].as_str().unwrap()))
            .await
    };
    assert_eq!(nested(&["-s", "--also", "b"]).await.stdout, "shared\n");
    assert!(nested(&[]).await.stderr.contains("so waiting would deadlock"));

    let writer = locks.run("a", &[], "echo $LOCK_MODE").spawn().unwrap();
    lock_matrix::until(async || done(&mut locks.run("a", &["-sn"], "true")).await.status != Some(0)).await;
    let refused = assert_refused(&locks, &["-sn"]).await;
    assert!(refused.stderr.ends_with(", and a writer is waiting\n"), "{refused:?}");
    let refused = nested(&["-s"]).await;
    assert!(refused.status == Some(75) && refused.stderr.contains("could deadlock behind a writer"), "{refused:?}");
    outer.finish().await;
    assert_eq!(finished(writer).await.stdout, "exclusive\n");
}
