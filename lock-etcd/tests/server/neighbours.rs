//! Sharing a cluster with other lock clients, and with unrelated data.
use std::process::Stdio;
use std::time::Duration;

use etcd_client::PutOptions;
use futures_util::{StreamExt, stream};
use lock_core::{Backend, Release};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use lock_lab::{acquires, is_refused, soon};

use crate::support::{Etcd, LONG, claim};

/// An `etcdctl lock` process, which holds a lock or waits for it until it is terminated.
struct Etcdctl {
    process: Child,
    stdout: Lines<BufReader<ChildStdout>>,
}

impl Etcdctl {
    fn lock(etcd: &Etcd, name: &str) -> Self {
        let mut command = Command::new("etcdctl");
        command.env("ETCDCTL_API", "3").args(["--endpoints", &etcd.servers[0].address().to_string(), "lock", name]);
        let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let stdout = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, stdout }
    }

    /// etcdctl prints its key when it acquires the lock.
    async fn assert_acquires(&mut self) {
        soon(self.stdout.next_line()).await.unwrap().unwrap();
    }

    async fn assert_waits(&mut self) {
        let line = timeout(Duration::from_millis(700), self.stdout.next_line()).await;
        assert!(line.is_err(), "{line:?}");
    }

    async fn terminate(mut self) {
        let process = Pid::from_raw(self.process.id().unwrap().cast_signed()).unwrap();
        kill_process(process, Signal::TERM).unwrap();
        soon(self.process.wait()).await.unwrap();
    }
}

/// For a name without a slash, etcdctl uses the same queue.
pub(crate) async fn a_lock_is_mutually_exclusive_with_etcdctl_lock() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let mut ours = claim("a b%");
    let mut theirs = Etcdctl::lock(&etcd, "lock/a b%");
    theirs.assert_acquires().await;
    is_refused(&backend, &mut ours).await;
    let holder = backend.inspect(&ours.name).await.unwrap().unwrap();
    assert!(holder.token.is_some() && holder.host.is_none() && holder.remaining.is_some(), "{holder:?}");
    theirs.terminate().await;
    acquires(&backend, &mut ours).await;
    let mut theirs = Etcdctl::lock(&etcd, "lock/a b%");
    theirs.assert_waits().await;
    assert_eq!(backend.release(&ours).await.unwrap(), Release::Released);
    theirs.assert_acquires().await;
    // A longer name is a different lock, with or without a slash.
    acquires(&backend, &mut claim("a b%/c")).await;
    acquires(&backend, &mut claim("a b%c")).await;
    assert_eq!(backend.force_release(&ours.name, None).await.unwrap(), Release::Released);
    acquires(&backend, &mut claim("a b%")).await;
}

pub(crate) async fn waiters_share_one_queue_with_etcdctl() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let mut first = claim("a");
    acquires(&backend, &mut first).await;
    let mut second = Etcdctl::lock(&etcd, "lock/a");
    while etcd.keys("lock/a/").await.len() < 2 {}
    let mut third = claim("a");
    third.may_queue = true;
    is_refused(&backend, &mut third).await;
    backend.release(&first).await.unwrap();
    second.assert_acquires().await;
    is_refused(&backend, &mut third).await;
    let client = etcd.client();
    let fourth = tokio::spawn(async move { client.lock("a").acquire().await.unwrap().token() });
    second.terminate().await;
    let grant = acquires(&backend, &mut third).await;
    backend.release(&third).await.unwrap();
    assert!(soon(fourth).await.unwrap() > grant.token);
}

/// Field case A27.
pub(crate) async fn unrelated_keys_with_the_same_prefix_do_not_block_a_lock() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let mut keys = etcd.plain.kv_client();
    let lease = etcd.plain.lease_client().grant(600, None).await.unwrap().id();
    let with_lease = Some(PutOptions::new().with_lease(lease));
    let like_a_claim = format!("lock/a/{}", "0".repeat(32));
    // The last key is another client's lock, whose name contains a slash.
    for (key, options) in [
        ("lock/a", None),
        ("lock/a/", None),
        ("lock/a/config", with_lease.clone()),
        (&like_a_claim, None),
        (&format!("lock/a/b/{lease:x}"), with_lease),
    ] {
        keys.put(key, "data", options).await.unwrap();
    }
    let name = "a".parse().unwrap();
    assert!(backend.inspect(&name).await.unwrap().is_none());
    for may_queue in [false, true] {
        let mut holder = claim("a");
        let mut other = claim("a");
        let mut waiter = claim("a");
        holder.may_queue = may_queue;
        waiter.may_queue = true;
        acquires(&backend, &mut holder).await;
        is_refused(&backend, &mut other).await;
        is_refused(&backend, &mut waiter).await;
        backend.release(&holder).await.unwrap();
        is_refused(&backend, &mut other).await;
        acquires(&backend, &mut waiter).await;
        backend.release(&waiter).await.unwrap();
    }
    assert_eq!(backend.list("", None).await.unwrap().items, []);
    assert_eq!(etcd.keys("lock/a").await.len(), 5);
}

/// Unused leases would expire together, and delay the expiry of other clients' leases.
pub(crate) async fn a_client_keeps_at_most_1024_unused_leases() {
    let etcd = Etcd::start().await;
    let client = etcd.client();
    let acquire = async |number: u32| soon(client.lock(number.to_string()).ttl(LONG).acquire()).await.unwrap();
    let guards: Vec<_> = stream::iter(0..1100).map(acquire).buffered(32).collect().await;
    let leases = async || etcd.plain.lease_client().leases().await.unwrap().leases().len();
    assert!(leases().await >= guards.len());
    stream::iter(guards).for_each_concurrent(32, async |guard| guard.finish().await.unwrap()).await;
    lock_matrix::until(async || leases().await <= 1024).await;
}
