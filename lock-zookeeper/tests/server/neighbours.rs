//! Sharing an ensemble with kazoo, Curator, and unrelated data.
use std::process::Stdio;
use std::time::Duration;

use lock_core::{Backend, LockClient, LockGuard, Mode, Release};
use lock_lab::{acquires, is_refused, python_package, soon};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};
use zookeeper_client::{Acls, CreateMode, LockPrefix};

use crate::support::{Ensemble, claim};

/// Each program takes the server, the znode and the kind of lock. It prints a line when it holds the lock, and releases
/// it at the end of its input.
const KAZOO: &str = "
import sys
from kazoo.client import KazooClient
client = KazooClient(hosts=sys.argv[1], timeout=24)
client.start()
with getattr(client, sys.argv[3])(sys.argv[2], extra_lock_patterns=['-lock-']):
    print('mine', flush=True)
    sys.stdin.read()
client.stop()
";

const CURATOR: &str = r#"
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessLock;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.retry.RetryOneTime;

class Holder {
    public static void main(String[] args) throws Exception {
        try (var client = CuratorFrameworkFactory.newClient(args[0], new RetryOneTime(1000))) {
            client.start();
            var locks = new InterProcessReadWriteLock(client, args[1]);
            InterProcessLock lock = args[2].equals("ReadLock") ? locks.readLock() : locks.writeLock();
            lock.acquire();
            System.out.println("mine");
            System.in.read();
            lock.release();
        }
    }
}
"#;

const JARS: &str =
    "curator-client curator-framework curator-recipes guava netty-all slf4j-api zookeeper zookeeper-jute";

/// A process that holds the lock "a" or waits for it.
struct Neighbour {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Neighbour {
    fn kazoo(ensemble: &Ensemble, kind: &str) -> Self {
        let package = python_package("kazoo", "2.10.0", env!("CARGO_TARGET_TMPDIR")).unwrap();
        Self::start(Command::new("python3").args(["-c", KAZOO]).env("PYTHONPATH", package), ensemble, kind)
    }

    fn curator(ensemble: &Ensemble, kind: &str) -> Self {
        let source = ensemble.servers[0].directory().join("Holder.java");
        std::fs::write(&source, CURATOR).unwrap();
        let class_path = Vec::from_iter(JARS.split(' ').map(|jar| format!("/usr/share/java/{jar}.jar"))).join(":");
        Self::start(Command::new("java").args(["-cp", &class_path]).arg(source), ensemble, kind)
    }

    fn start(command: &mut Command, ensemble: &Ensemble, kind: &str) -> Self {
        command.args([&ensemble.servers[0].address().to_string(), "/lock/a", kind]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, output }
    }

    async fn wait_until_holding(&mut self) {
        assert_eq!(soon(self.output.next_line()).await.unwrap().as_deref(), Some("mine"));
    }

    async fn release(mut self) {
        self.process.stdin.take().unwrap().shutdown().await.unwrap();
        assert!(soon(self.process.wait()).await.unwrap().success());
    }
}

pub(crate) async fn kazoo_excludes_and_is_excluded_in_one_order() {
    let ensemble = Ensemble::start().await;
    let backend = ensemble.backend();
    let client = ensemble.client();
    let mut first = Neighbour::kazoo(&ensemble, "Lock");
    first.wait_until_holding().await;
    is_refused(&backend, &mut claim("a")).await;
    let second = tokio::spawn({
        let lock = client.lock("a");
        async move { lock.acquire().await }
    });
    soon(async { while ensemble.znodes("a").await.len() < 2 {} }).await;
    let mut third = Neighbour::kazoo(&ensemble, "Lock");
    soon(async { while ensemble.znodes("a").await.len() < 3 {} }).await;
    let holder = client.lock("a").inspect().await.unwrap().unwrap();
    assert!(holder.token.is_some() && holder.host.is_none(), "{holder:?}");
    first.release().await;
    let guard = soon(second).await.unwrap().unwrap();
    assert!(guard.token() > holder.token.unwrap());
    // Each extension writes to the znode that kazoo watches.
    guard.extend(guard.ttl()).await.unwrap();
    assert!(timeout(Duration::from_millis(500), third.output.next_line()).await.is_err());
    guard.release().await.unwrap();
    third.wait_until_holding().await;
    assert_eq!(client.lock("a").force_release(None).await.unwrap(), Release::Released);
    soon(client.lock("a").acquire()).await.unwrap().release().await.unwrap();
}

/// Asserts that a writer acquires the lock only after `holder` has released it, and returns the writer's guard.
async fn wait_behind(ensemble: &Ensemble, mut holder: Neighbour, mode: Mode) -> LockGuard {
    holder.wait_until_holding().await;
    let lock = ensemble.client().lock("a");
    assert_eq!(lock.inspect().await.unwrap().map(|holder| holder.mode), Some(mode));
    assert!(lock.try_acquire().await.unwrap().is_none());
    let mut writer = tokio::spawn(async move { lock.acquire().await });
    assert!(timeout(Duration::from_millis(500), &mut writer).await.is_err());
    holder.release().await;
    soon(writer).await.unwrap().unwrap()
}

pub(crate) async fn a_writer_waits_for_kazoos_reader() {
    let ensemble = Ensemble::start().await;
    let guard = wait_behind(&ensemble, Neighbour::kazoo(&ensemble, "ReadLock"), Mode::Shared).await;
    let mut reader = Neighbour::kazoo(&ensemble, "ReadLock");
    soon(async { while ensemble.znodes("a").await.len() < 2 {} }).await;
    assert!(timeout(Duration::from_millis(500), reader.output.next_line()).await.is_err());
    guard.release().await.unwrap();
    reader.wait_until_holding().await;
}

pub(crate) async fn curators_read_write_lock_excludes_but_is_not_excluded() {
    let ensemble = Ensemble::start().await;
    for (kind, mode) in [("ReadLock", Mode::Shared), ("WriteLock", Mode::Exclusive)] {
        let guard = wait_behind(&ensemble, Neighbour::curator(&ensemble, kind), mode).await;
        // The manual warns of this.
        let mut intruder = Neighbour::curator(&ensemble, kind);
        intruder.wait_until_holding().await;
        intruder.release().await;
        guard.finish().await.unwrap();
    }
}

/// The names are those of kazoo's `ReadLock` and Curator's `InterProcessReadWriteLock`.
pub(crate) async fn the_read_and_write_claims_of_other_clients_count() {
    let ensemble = Ensemble::start().await;
    let lock = ensemble.client().lock("a");
    ensemble.plain.mkdir("/lock/a", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    let options = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    for (prefix, mode) in
        [("x__rlock__", Mode::Shared), ("_c_x-__READ__", Mode::Shared), ("_c_x-__WRIT__", Mode::Exclusive)]
    {
        let (_, number) = ensemble.plain.create(&format!("/lock/a/{prefix}"), b"", &options).await.unwrap();
        assert!(lock.try_acquire().await.unwrap().is_none(), "{prefix}");
        assert_eq!(lock.inspect().await.unwrap().unwrap().mode, mode, "{prefix}");
        let reader = lock.clone().shared().try_acquire().await.unwrap();
        assert_eq!(reader.is_some(), mode == Mode::Shared, "{prefix}");
        if let Some(reader) = reader {
            reader.finish().await.unwrap();
        }
        ensemble.plain.delete(&format!("/lock/a/{prefix}{number}"), None).await.unwrap();
    }
}

/// Since Curator 5.5, the reader's znode gets the sequence number of the writer's.
pub(crate) async fn a_writer_keeps_waiting_when_curator_downgrades() {
    let ensemble = Ensemble::start().await;
    ensemble.plain.mkdir("/lock/a", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    let options = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    let write = "/lock/a/_c_x-__WRIT__0000000000";
    let read = "/lock/a/_c_x-__READ__0000000000";
    ensemble.plain.create(write, b"", &options).await.unwrap();
    let lock = ensemble.client().lock("a");
    let mut writer = tokio::spawn(async move { lock.acquire().await });
    soon(async { while ensemble.znodes("a").await.len() < 2 {} }).await;
    sleep(Duration::from_millis(500)).await;
    ensemble.plain.create(read, b"", &options).await.unwrap();
    ensemble.plain.delete(write, None).await.unwrap();
    assert!(timeout(Duration::from_secs(1), &mut writer).await.is_err());
    ensemble.plain.delete(read, None).await.unwrap();
    soon(writer).await.unwrap().unwrap().finish().await.unwrap();
}

/// The client crate has Curator's recipe.
pub(crate) async fn curators_mutex_excludes_and_is_excluded() {
    let ensemble = Ensemble::start().await;
    let backend = ensemble.backend();
    let mut ours = claim("a");
    acquires(&backend, &mut ours).await;
    let prefix = || LockPrefix::new_curator("/lock/a", "lock-").unwrap();
    let waiting = ensemble.plain.lock(prefix(), b"", Acls::anyone_all());
    let release = async {
        soon(async { while ensemble.znodes("a").await.len() < 2 {} }).await;
        sleep(Duration::from_millis(200)).await;
        backend.release(&ours).await.unwrap()
    };
    let (theirs, released) = soon(async { tokio::join!(waiting, release) }).await;
    assert_eq!(released, Release::Released);
    is_refused(&backend, &mut claim("a")).await;
    drop(theirs.unwrap());
    let client = LockClient::new(backend);
    soon(client.lock("a").acquire()).await.unwrap().release().await.unwrap();
}

/// Field case A27.
pub(crate) async fn unrelated_znodes_do_not_affect_a_lock() {
    let ensemble = Ensemble::start().await;
    let backend = ensemble.backend();
    let mut ours = claim("a");
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    for znode in ["/lock", "/lock/a", "/lock/a/config", "/lock/a/config-lock-", "/lock/%data", "/lock/%data/x"] {
        ensemble.plain.create(znode, b"data", &persistent).await.unwrap();
    }
    acquires(&backend, &mut ours).await;
    let found = backend.list("", None).await.unwrap().items;
    assert_eq!(found.iter().map(|holder| holder.name.as_str()).collect::<Vec<_>>(), ["a"]);
    backend.release(&ours).await.unwrap();
    assert_eq!(backend.inspect(&ours.name).await.unwrap(), None);
    assert_eq!(ensemble.znodes("a").await.len(), 2);
}

/// Field case A34: the server removes a lock's znode when it is empty. This test does so as fast as it can.
pub(crate) async fn a_locks_znode_may_be_deleted_whenever_it_is_empty() {
    let ensemble = Ensemble::start().await;
    let first = ensemble.client();
    let second = ensemble.client();
    let deleting = async {
        loop {
            let _ = ensemble.plain.delete("/lock/a", None).await;
            let _ = ensemble.plain.delete("/lock", None).await;
        }
    };
    let lock_repeatedly = async |client: &LockClient| {
        let mut last = None;
        for _ in 0..200 {
            let guard = client.lock("a").acquire().await.unwrap();
            assert!(last < Some(guard.token()), "{last:?} came before {guard:?}");
            last = Some(guard.token());
            guard.release().await.unwrap();
        }
    };
    tokio::select! {
        () = deleting => {}
        _ = soon(async { tokio::join!(lock_repeatedly(&first), lock_repeatedly(&second)) }) => {}
    }
}
