//! Readers, permits and periodic jobs of a release and of the current version, on one service.
use std::fs;

use futures_util::future::join_all;
use lock_matrix::Kind;

use super::mixed::start;
use crate::support::job::{Job, assert_holders};
use crate::support::version::Version;
use crate::support::{Locks, TEST_TIMEOUT, assert_refused, done, finished, within};

/// Readers of both versions hold one lock. A waiting writer of either blocks the other's new readers, and is woken by
/// the last release.
pub(crate) async fn readers_share_a_lock(kind: Kind, release: Version) {
    let (_deployment, old, new) = start(kind, release).await;
    for (one, other) in [(&old, &new), (&new, &old)] {
        let readers = [Job::start_shared(one, "a").await, Job::start_shared(other, "a").await];
        let highest = readers[0].token.max(readers[1].token);
        assert_eq!(one.inspect("a").await["holders"].as_array().unwrap().len(), 2);
        let writer = one.run("a", &[], "echo $LOCK_TOKEN").spawn().unwrap();
        while done(&mut other.run("a", &["-sn"], "true")).await.status == Some(0) {}
        for reader in readers {
            assert_refused(other, &["-sn"]).await;
            reader.finish().await;
        }
        let writer = finished(writer).await;
        assert!(writer.stdout.trim().parse().is_ok_and(|token: u64| token > highest), "{writer:?} after {highest}");
    }
}

/// From 33 readers on, the current version adds a field to their hash in a cluster, which the release has to ignore.
pub(crate) async fn many_readers_share_a_lock(kind: Kind, release: Version) {
    let (_deployment, old, new) = start(kind, release).await;
    let mut readers = Vec::new();
    for locks in [&new; 34].into_iter().chain([&old, &new]) {
        readers.push(Job::start_shared(locks, "a").await);
    }
    while let Some(reader) = readers.pop() {
        for locks in [&old, &new] {
            assert_eq!(locks.inspect("a").await["holders"].as_array().unwrap().len(), readers.len() + 1);
        }
        reader.finish().await;
    }
    assert!(old.inspect("a").await.is_null());
}

/// Both versions draw on the same permits, and a waiter gets the slot that the other version releases.
pub(crate) async fn permits_have_one_limit(kind: Kind, release: Version) {
    const PERMITS: &str = "--permits=2";
    let (_deployment, old, new) = start(kind, release).await;
    let kept = Job::start_with(&old, "a", &[PERMITS]).await;
    let mut holder = Job::start_with(&new, "a", &[PERMITS]).await;
    for waiter in [&old, &new] {
        let mut holders = [&kept.holder, &holder.holder];
        holders.sort_by_key(|holder| holder["name"].as_str());
        assert_holders(waiter, &holders).await;
        assert_refused(waiter, &["-n", PERMITS]).await;
        let slot = holder.holder["name"].clone();
        let token = holder.token;
        (holder, ()) = tokio::join!(Job::start_with(waiter, "a", &[PERMITS]), holder.finish());
        assert!(holder.holder["name"] == slot && holder.token > token, "{} after {slot}, {token}", holder.holder);
    }
    tokio::join!(kept.finish(), holder.finish());
}

/// A waiter of `version` with a lower limit does not block the additional permits, and keeps its turn for the others.
pub(crate) async fn a_limit_is_raised(kind: Kind, version: Version) {
    let (_deployment, old, new) = start(kind, version).await;
    let kept = Job::start_with(&old, "a", &["--permits=2"]).await;
    let released = Job::start_with(&old, "a", &["--permits=2"]).await;
    let standby = old.run("a", &["--permits=2"], "echo ran").spawn().unwrap();
    within(TEST_TIMEOUT, async { while new.inspect("a/gate").await.is_null() {} }).await;
    let (third, fourth) =
        tokio::join!(Job::start_with(&new, "a", &["--permits=4"]), Job::start_with(&new, "a", &["--permits=4"]));
    let mut slots = [&third, &fourth].map(|job| job.holder["name"].as_str().unwrap());
    slots.sort_unstable();
    assert_eq!(slots, ["a/permit/2", "a/permit/3"]);
    released.finish().await;
    assert_eq!(finished(standby).await.stdout, "ran\n");
    tokio::join!(kept.finish(), third.finish(), fourth.finish());
}

/// A period that one version has run is skipped by the other, also if both start it concurrently.
pub(crate) async fn a_period_runs_once(kind: Kind, release: Version) {
    let (_deployment, old, new) = start(kind, release).await;
    let log = old.path("log");
    for options in [&["--once-per", "366d"][..], &["--once-per", "366d", "--record-on-success"]] {
        let run = async |locks: &Locks| {
            let done = done(locks.run("a", options, "echo ran >>$LOG").env("LOG", &log)).await;
            assert_eq!(done.status, Some(0), "{done:?}");
        };
        for concurrent in [&[&old][..], &[&new], &[&old, &new, &old, &new]] {
            fs::write(&log, "").unwrap();
            join_all(concurrent.iter().map(|locks| run(locks))).await;
            // A named job leaves the lock's own record alone.
            assert_eq!(done(&mut new.run("a", &["--once-per", "1h", "--job", "other"], "true")).await.status, Some(0));
            tokio::join!(run(&old), run(&new));
            assert_eq!(fs::read_to_string(&log).unwrap(), "ran\n", "{options:?}");
            let last_period = ["inspect", "a", "--last-period", "--json"];
            assert_eq!(old.json(&last_period).await, new.json(&last_period).await);
            assert_eq!(done(&mut concurrent[0].lockctl(&["reset", "a"])).await.status, Some(0));
        }
    }
}
