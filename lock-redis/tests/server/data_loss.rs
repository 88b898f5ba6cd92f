//! A paused holder's locks are lost in each way that `lock_delay` covers. Every test runs with and without the option.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, BootTime, Claim, Clock, ErrorKind, LockClient, Mode, Result};
use lock_lab::{Data, Port, REDIS_DURABLE, Server, soon};
use lock_redis::RedisBackend;
use tokio::time::sleep;

use crate::support::{LONG, Redis, backend_at, claim, cluster, plain, sentinel_group, until};

const DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
struct Modes {
    holder: Mode,
    rival: Mode,
}

/// The modes for each lock. The rival's last requests share a batch.
const MODES: [Modes; 8] = {
    let mut modes = [Modes { holder: Mode::Exclusive, rival: Mode::Exclusive }; 8];
    modes[1].rival = Mode::Shared;
    modes[2].holder = Mode::Shared;
    modes
};

/// After these, a primary's writes no longer reach its replicas.
const STOP_REPLICATION: [&str; 2] = ["ACL SETUSER default -psync -sync", "CLIENT KILL TYPE replica"];

#[derive(Clone, Copy)]
struct Clients {
    has_delay: bool,
}

/// Runs `scenario` without the option and with it.
async fn with_and_without(scenario: impl AsyncFn(Clients)) {
    tokio::join!(scenario(Clients { has_delay: false }), scenario(Clients { has_delay: true }));
}

impl Clients {
    /// The prefix is in a slot of a cluster's first primary.
    fn open(self, url: &str) -> RedisBackend {
        let option = if self.has_delay { format!("&lock_delay={DELAY:?}") } else { String::new() };
        backend_at(&format!("{url}?prefix={{b}}:{option}"))
    }

    /// Returns a backend once the server grants locks.
    async fn connect(self, url: &str) -> RedisBackend {
        soon(LockClient::new(self.open(url)).lock("first").run(async |_| ())).await.unwrap();
        self.open(url)
    }

    fn claim(self, lock: usize, mode: Mode) -> Claim {
        let mut claim = claim(&lock.to_string());
        claim.mode = mode;
        // Without the option, the lease outlasts any fault.
        claim.ttl = if self.has_delay { DELAY } else { LONG };
        claim
    }

    /// Acquires the locks and never extends them. Returns when the last lease expires.
    async fn pause_holder(self, holder: &RedisBackend) -> BootTime {
        let mut deadline = Clock::system().now();
        for (lock, modes) in MODES.into_iter().enumerate() {
            let sent = Clock::system().now();
            let attempt = self.claim(lock, modes.holder).try_acquire_on(holder).await;
            let Ok(Attempt::Granted(grant)) = attempt else { panic!("{attempt:?}") };
            deadline = sent + grant.ttl;
        }
        deadline
    }

    /// Asserts that `rival` becomes a second holder without the option, and waits for the `deadline` with it.
    async fn check_rival(self, rival: &RedisBackend, deadline: BootTime) {
        let claims = Vec::from_iter(MODES.into_iter().enumerate().map(|(lock, modes)| self.claim(lock, modes.rival)));
        let started = Clock::system().now();
        let first = request(rival, &claims[0]).await;
        let others = join_all(claims[1..].iter().map(|claim| request(rival, claim))).await;
        let is_granted = |attempt: &Result<Attempt>| matches!(attempt, Ok(Attempt::Granted(_)));
        if !self.has_delay {
            assert!(is_granted(&first) && others.iter().all(is_granted), "{first:?}, {others:?}");
            assert!(Clock::system().now() < deadline);
            return;
        }
        let error = first.unwrap_err();
        assert!(error.had_no_effect() && error.retry_after() >= Some(DELAY), "{error:?}");
        let is_running = Clock::system().now() < started + DELAY;
        assert!(!is_running || others.iter().all(Result::is_err), "{others:?}");
        let grants = claims.iter().map(async |claim| {
            until(async || is_granted(&request(rival, claim).await)).await;
            assert!(Clock::system().now() >= deadline.max(started + DELAY), "a second holder: {claim:?}");
        });
        soon(join_all(grants)).await;
    }
}

/// Returns the first response from a primary, since the client may have to reconnect.
async fn request(backend: &RedisBackend, claim: &Claim) -> Result<Attempt> {
    soon(async {
        loop {
            match claim.try_acquire_on(backend).await {
                Err(error) if error.retry_after().is_none() => assert_eq!(error.kind(), ErrorKind::Unavailable),
                response => return response,
            }
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

fn url(redis: &Redis) -> String {
    format!("redis://{}", redis.server.address())
}

async fn start_replicable() -> Redis {
    Redis::start_with(&["--repl-diskless-sync-delay", "0"]).await
}

async fn replicate(replica: &Redis, primary: &Redis) {
    let () = replica.command(&format!("REPLICAOF 127.0.0.1 {}", primary.server.address().port())).await;
    let is_linked = |info: String| info.contains("master_link_status:up");
    soon(until(async || is_linked(replica.command("INFO replication").await))).await;
}

/// A primary and its replica, which has the marker but not the holder's locks.
struct LaggingReplica {
    primary: Redis,
    replica: Redis,
    /// The holder's backend, and when its last lease expires.
    backend: RedisBackend,
    deadline: BootTime,
}

async fn lagging_replica(clients: Clients) -> LaggingReplica {
    let (primary, replica) = tokio::join!(start_replicable(), start_replicable());
    replicate(&replica, &primary).await;
    let backend = clients.connect(&url(&primary)).await;
    // WAIT covers the last write of its own connection, and so all earlier ones.
    let () = primary.command("SET replicated yes").await;
    assert_eq!(soon(primary.command::<u32>("WAIT 1 0")).await, 1);
    for command in STOP_REPLICATION {
        let _: redis::Value = primary.command(command).await;
    }
    let deadline = clients.pause_holder(&backend).await;
    LaggingReplica { primary, replica, backend, deadline }
}

pub(crate) async fn an_empty_restart() {
    with_and_without(async |clients| {
        let redis = Redis::start().await;
        let backend = clients.connect(&url(&redis)).await;
        let deadline = clients.pause_holder(&backend).await;
        redis.server.restart(Data::Lost).await.unwrap();
        clients.check_rival(&backend, deadline).await;
    })
    .await;
}

pub(crate) async fn a_restart_from_an_old_snapshot() {
    with_and_without(async |clients| {
        // With a replica, the snapshot also has the replication ID.
        let (redis, replica) = tokio::join!(start_replicable(), start_replicable());
        replicate(&replica, &redis).await;
        let backend = clients.connect(&url(&redis)).await;
        soon(until(async || redis.command::<String>("INFO").await.contains("rdb_bgsave_in_progress:0"))).await;
        let () = redis.command("SAVE").await;
        let deadline = clients.pause_holder(&backend).await;
        redis.server.restart(Data::Kept).await.unwrap();
        clients.check_rival(&backend, deadline).await;
    })
    .await;
}

pub(crate) async fn a_restart_from_an_old_append_only_file() {
    with_and_without(async |clients| {
        let redis = Redis::start_with(&REDIS_DURABLE).await;
        let backend = clients.connect(&url(&redis)).await;
        let () = redis.command("CONFIG SET appendonly no").await;
        let deadline = clients.pause_holder(&backend).await;
        redis.server.restart(Data::Kept).await.unwrap();
        clients.check_rival(&backend, deadline).await;
    })
    .await;
}

pub(crate) async fn a_flush() {
    with_and_without(async |clients| {
        let redis = Redis::start().await;
        let backend = clients.connect(&url(&redis)).await;
        let deadline = clients.pause_holder(&backend).await;
        let () = redis.command("FLUSHDB").await;
        clients.check_rival(&backend, deadline).await;
    })
    .await;
}

pub(crate) async fn a_promotion() {
    with_and_without(async |clients| {
        let LaggingReplica { primary, replica, deadline, .. } = lagging_replica(clients).await;
        primary.server.kill().unwrap();
        let () = replica.command("REPLICAOF NO ONE").await;
        clients.check_rival(&clients.open(&url(&replica)), deadline).await;
    })
    .await;
}

/// The first primary keeps its run ID and its connections, and gets its own marker back.
pub(crate) async fn a_fail_back() {
    with_and_without(async |clients| {
        let LaggingReplica { primary, replica, backend, deadline } = lagging_replica(clients).await;
        let () = replica.command("REPLICAOF NO ONE").await;
        replicate(&primary, &replica).await;
        let () = primary.command("REPLICAOF NO ONE").await;
        clients.check_rival(&backend, deadline).await;
    })
    .await;
}

pub(crate) async fn a_failover_by_sentinel() {
    with_and_without(async |clients| {
        let group = sentinel_group().await;
        let backend = clients.connect(&group.url()).await;
        for command in STOP_REPLICATION {
            group.command(0, command).await.unwrap();
        }
        let deadline = clients.pause_holder(&backend).await;
        group.servers()[0].kill().unwrap();
        soon(group.begin_failover(0)).await;
        clients.check_rival(&backend, deadline).await;
    })
    .await;
}

pub(crate) async fn a_failover_in_a_cluster() {
    with_and_without(async |clients| {
        let cluster = cluster(2, 1).await;
        let backend = clients.connect(&cluster.url()).await;
        for command in STOP_REPLICATION {
            cluster.command(0, command).await.unwrap();
        }
        let deadline = clients.pause_holder(&backend).await;
        cluster.servers()[0].kill().unwrap();
        assert_eq!(cluster.command(2, "CLUSTER FAILOVER TAKEOVER").await.unwrap(), "+OK\r\n");
        clients.check_rival(&backend, deadline).await;
    })
    .await;
}

/// A replica that starts without its primary's address keeps the replication ID of its snapshot, also when promoted.
pub(crate) async fn a_takeover_by_a_restarted_replica() {
    with_and_without(async |clients| {
        let LaggingReplica { primary, replica, deadline, .. } = lagging_replica(clients).await;
        let () = replica.command("SAVE").await;
        primary.server.kill().unwrap();
        replica.server.kill().unwrap();
        let (port, bus) = Port::reserve_pair(10_000).unwrap();
        let [own_id, primary_id] = [1, 2].map(|id| format!("{id:040}"));
        let nodes = format!(
            "{own_id} {}@{} myself,slave {primary_id} 0 0 1 connected\n\
             {primary_id} :0@0 master,noaddr - 0 0 1 disconnected 0-16383\n\
             vars currentEpoch 1 lastVoteEpoch 0\n",
            port.address(),
            bus.number()
        );
        let directory = replica.server.directory();
        std::fs::write(directory.join("nodes.conf"), nodes).unwrap();
        let args = ["--cluster-enabled", "yes", "--dir", directory.to_str().unwrap()];
        let node =
            Server::start(|_| lock_lab::redis(port.clone()).with_port(bus.clone()).with_args(args)).await.unwrap();
        redis::cmd("CLUSTER")
            .arg(&["FAILOVER", "TAKEOVER"])
            .exec_async(&mut plain(node.address()).await)
            .await
            .unwrap();
        clients.check_rival(&clients.open(&format!("redis+cluster://{}", node.address())), deadline).await;
    })
    .await;
}
