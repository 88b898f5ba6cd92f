//! Holders and contending processes while slots are resharded and a shard fails over.
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{ErrorKind, LockClient, LockGuard};
use lock_lab::{Data, RedisCluster, soon};
use redis::Script;
use tokio::process::Command;
use tokio::runtime::Builder;
use tokio::time::sleep;

use crate::support::{Redis, backend_at, cluster, plain};

/// Set for a contending process: the lock URL and the address of the resource.
pub(crate) const CONTENDER: &str = "LOCK_TEST_CONTENDER";

/// In the slots 3300, which migrates, and 15495, whose primary is killed.
const CONTENDED: [&str; 2] = ["{b}counter", "{a}counter"];

const TTL: Duration = Duration::from_secs(90);

/// Rejects a stale token. Otherwise it reads the counter, or writes it and logs the token.
const RESOURCE: &str = "
    local name, token = KEYS[1], ARGV[1]
    if tonumber(token) < tonumber(redis.call('HGET', name, 'token') or 0) then return nil end
    redis.call('HSET', name, 'token', token)
    if ARGV[2] then
        redis.call('HSET', name, 'count', ARGV[2])
        redis.call('RPUSH', name .. ':log', token)
    end
    return tonumber(redis.call('HGET', name, 'count') or 0)";

/// Increments a counter under its lock, in separate read and write requests, until the resource has the key `stop`.
pub(crate) fn contend(arguments: &str) -> ExitCode {
    let [url, resource, name] = Vec::from_iter(arguments.split(' ')).try_into().unwrap();
    Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let lock = LockClient::new(backend_at(url)).lock(name).ttl(Duration::from_secs(5));
        let mut resource = plain(resource.parse().unwrap()).await;
        let script = Script::new(RESOURCE);
        while !redis::cmd("EXISTS").arg("stop").query_async::<bool>(&mut resource).await.unwrap() {
            let guard = lock.acquire().await.unwrap();
            let mut request = script.key(name);
            request.arg(guard.token().as_u64());
            if let Some(count) = request.invoke_async::<Option<u64>>(&mut resource).await.unwrap() {
                sleep(Duration::from_millis(5)).await;
                request.arg(count + 1).invoke_async::<()>(&mut resource).await.unwrap();
            }
            // The client retries a failed release in the background.
            let _ = guard.release().await;
        }
    });
    ExitCode::SUCCESS
}

pub(crate) async fn no_lock_or_update_is_lost_during_resharding_and_failover() {
    let (cluster, resource) = tokio::join!(cluster(3, 1), Redis::start());
    for node in 0..6 {
        cluster.command(node, "CONFIG SET cluster-allow-replica-migration no").await.unwrap();
    }
    let url = format!("{}?replicas=1", cluster.url());
    let locks = LockClient::new(backend_at(&url));
    let guards = (0..1000).map(|number| locks.lock(format!("held/{number:03}")).ttl(TTL).acquire());
    let guards = Vec::from_iter(soon(join_all(guards)).await.into_iter().map(Result::unwrap));
    let contenders = Vec::from_iter((0..8).map(|index| {
        let arguments = format!("{url} {} {}", resource.server.address(), CONTENDED[index % 2]);
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.env(CONTENDER, arguments).stdin(Stdio::null()).kill_on_drop(true).spawn().unwrap()
    }));

    let events = async {
        wait_for_updates(&resource).await;
        let reshard = async {
            for slot in 2300..4300 {
                cluster.begin_migration(slot, 0, 1).await;
                cluster.finish_migration(slot, 0, 1).await;
            }
        };
        tokio::join!(reshard, crash_and_rejoin(&cluster, 2));
        wait_for_updates(&resource).await;
        // The migrated locks survive the loss of their new primary too.
        extend_all(&guards).await;
        crash_and_rejoin(&cluster, 1).await;
        wait_for_updates(&resource).await;
    };
    let extend = async {
        loop {
            extend_all(&guards).await;
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        () = events => {}
        () = extend => {}
    }

    let _: () = resource.command("SET stop 1").await;
    for mut contender in contenders {
        assert!(soon(contender.wait()).await.unwrap().success());
    }
    for name in CONTENDED {
        let tokens: Vec<u64> = resource.command(&format!("LRANGE {name}:log 0 -1")).await;
        assert_eq!(resource.command::<usize>(&format!("HGET {name} count")).await, tokens.len(), "{name}");
        assert!(tokens.is_sorted_by(|one, next| one < next), "{name}: {tokens:?}");
        println!("{name}: {} updates", tokens.len());
    }
    soon(extend_all(&guards)).await;
    let listed = Vec::from_iter(locks.list("held/").await.unwrap().into_iter().map(|holder| holder.token.unwrap()));
    assert_eq!(listed, Vec::from_iter(guards.iter().map(LockGuard::token)));
}

/// Returns once every lock has been extended. It panics if one is lost.
async fn extend_all(guards: &[LockGuard]) {
    join_all(guards.iter().map(async |guard| {
        while let Err(error) = guard.extend(TTL).await {
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
            sleep(Duration::from_millis(500)).await;
        }
    }))
    .await;
}

/// Kills a primary, lets the cluster elect its replica, and restarts it as a replica.
async fn crash_and_rejoin(cluster: &RedisCluster, primary: usize) {
    let set_node_timeout = async |millis: u32| {
        for node in 0..6 {
            let _ = cluster.command(node, &format!("CONFIG SET cluster-node-timeout {millis}")).await;
        }
    };
    cluster.servers()[primary].kill().unwrap();
    // The timeout is lowered only now, since a busy machine would otherwise cause spurious failovers.
    set_node_timeout(3000).await;
    cluster.wait_for_primary(primary + 3, 0).await;
    set_node_timeout(600_000).await;
    cluster.servers()[primary].restart(Data::Lost).await.unwrap();
    cluster.wait_for_primary(primary + 3, 1).await;
}

/// Waits for ten more updates of each counter.
async fn wait_for_updates(resource: &Redis) {
    for name in CONTENDED {
        let updates = async || resource.command::<u64>(&format!("LLEN {name}:log")).await;
        let goal = updates().await + 10;
        while updates().await < goal {
            sleep(Duration::from_millis(20)).await;
        }
    }
}
