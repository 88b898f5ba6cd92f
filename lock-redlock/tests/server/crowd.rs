//! The load that many distant waiters put on the servers.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::LockClient;
use lock_lab::{Direction, Flow, Relay, Server};
use lock_redlock::{Redis, RedlockBackend, RedlockConfig};
use tokio::time::{sleep, timeout};

use crate::support::{LONGEST_LEASE, config, script_calls, start, wait_for_voting_uptime};

const WAITERS: usize = 40;
const MAX_SCRIPT_CALLS: u64 = 1500;

struct RelayedServer {
    server: Server,
    relay: Relay,
}

/// Returns the servers and their relays, beginning with the one that has the queue.
async fn start_relayed() -> Vec<RelayedServer> {
    let mut servers = Vec::new();
    for server in start::<3>().await {
        let relay = Relay::to(server.address()).await.unwrap();
        servers.push(RelayedServer { server, relay });
    }
    servers.sort_by_key(|RelayedServer { relay, .. }| relay.address().to_string());
    servers
}

/// Keeps changing the delays, so that proposals reach each server in another order.
async fn vary_delays(servers: &[RelayedServer]) {
    loop {
        for RelayedServer { relay, .. } in servers {
            relay.set(Direction::ToServer, Flow::Delay(Duration::from_millis(fastrand::u64(20..40))));
        }
        sleep(Duration::from_millis(3)).await;
    }
}

/// Lets each waiter acquire the lock once after a release. Returns the script calls on a server without the queue.
async fn pass_lock_through_crowd(servers: &[RelayedServer], longest_lease: Duration) -> u64 {
    let lock = || {
        let instances = servers.iter().map(|RelayedServer { relay, .. }| Redis::new(config(relay.address())));
        LockClient::new(RedlockBackend::over(instances, longest_lease)).lock("a").ttl(LONGEST_LEASE)
    };
    let guard = lock().acquire().await.unwrap();
    let release = async {
        sleep(Duration::from_secs(2)).await;
        let before = script_calls(&servers[1].server).await;
        guard.release().await.unwrap();
        before
    };
    let waiters = join_all((0..WAITERS).map(async |_| lock().acquire().await.unwrap().release().await.unwrap()));
    let crowd = async { timeout(Duration::from_secs(120), waiters).await.unwrap() };
    tokio::select! {
        (before, _) = async { tokio::join!(release, crowd) } => script_calls(&servers[1].server).await - before,
        () = vary_delays(servers) => unreachable!(),
    }
}

pub(crate) async fn waiters_without_the_queue_do_not_keep_colliding() {
    let servers = start_relayed().await;
    wait_for_voting_uptime().await;
    servers[0].server.kill().unwrap();
    let calls = pass_lock_through_crowd(&servers, LONGEST_LEASE).await;
    assert!(calls <= MAX_SCRIPT_CALLS, "{calls}");
}

pub(crate) async fn waiters_on_new_servers_do_not_keep_colliding() {
    let calls = pass_lock_through_crowd(&start_relayed().await, RedlockConfig::LONGEST_LEASE).await;
    assert!(calls <= MAX_SCRIPT_CALLS, "{calls}");
}
