//! A lease must not outlast its session, although the leader learns that the session is alive only through the
//! client's server.
//!
//! That server is a follower here, and the only one that the clients know. Each holder's lease must expire before the
//! other servers delete its znode.
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use lock_conformance::Network;
use lock_core::{Backend, BootTime, Clock, LockClient, LockGuard, Release};
use lock_lab::{Server, acquires, is_refused, link, soon, zookeeper};
use tokio::time::sleep;
use zookeeper_client::{Client, EventType};

use crate::support::{backend, claim, plain};

/// The sessions last five seconds, which is how long a follower keeps serving after losing its leader.
const TTL: Duration = Duration::from_secs(3);

/// The leader pings twice per tick. So the longer a tick is, the later it learns that a session is alive.
const TICKS: &str = "tickTime=1000\nsyncLimit=5\ninitLimit=20\n";

/// How often the fault is repeated, and for how many holders.
const ROUNDS: usize = 6;
const HOLDERS: usize = 5;

struct Follower {
    servers: [Server; 3],
    /// Controls the follower's links to the other two servers, one of which is the leader.
    links: Vec<Box<dyn Fn(Network) + Send + Sync>>,
    /// A client of another server.
    plain: Client,
}

impl Follower {
    async fn start() -> Self {
        let links = Mutex::new(Vec::new());
        let servers = Server::start_together(|[a, b, c, u, v, w, x, y, z]| {
            let mut lines = TICKS.to_owned();
            links.lock().unwrap().clear();
            for (id, peer, election) in [(2, &v, &y), (3, &w, &z)] {
                let (address, set_link) = link(peer.address());
                lines += &format!("server.{id}=127.0.0.1:{}:{}\n", address.port(), election.number());
                links.lock().unwrap().push(Box::new(set_link) as Box<dyn Fn(Network) + Send + Sync>);
            }
            let [first, second, third] = zookeeper([a, b, c], [u, v, w], [x, y, z]);
            [first.with_file("zoo.cfg", lines), second.with_file("zoo.cfg", TICKS), third.with_file("zoo.cfg", TICKS)]
        });
        let servers = servers.await.unwrap();
        let plain = plain(servers[1].address()).await;
        Self { servers, links: links.into_inner().unwrap(), plain }
    }

    fn set_links(&self, network: Network) {
        for set_link in &self.links {
            set_link(network);
        }
    }

    async fn holders(&self, round: usize) -> Vec<(LockClient, LockGuard)> {
        let address = self.servers[0].address();
        let holder = async |number| {
            // A follower that was partitioned or paused has to rejoin its leader.
            soon(async {
                loop {
                    let client = LockClient::new(backend([address]));
                    if let Ok(guard) = client.lock(format!("{round}-{number}")).ttl(TTL).acquire().await {
                        return (client, guard);
                    }
                }
            })
            .await
        };
        join_all((0..HOLDERS).map(holder)).await
    }

    /// Waits until the other servers delete the holder's znode, and returns the time.
    async fn deletion_time(&self, guard: &LockGuard, clock: &Clock) -> BootTime {
        let path = format!("/lock/{}", guard.name());
        soon(async {
            loop {
                let znodes = self.plain.list_children(&path).await.unwrap_or_default();
                if let Some(znode) = znodes.first() {
                    let (stat, end) = self.plain.check_and_watch_stat(&format!("{path}/{znode}")).await.unwrap();
                    if stat.is_none() || end.changed().await.event_type == EventType::NodeDeleted {
                        return clock.now();
                    }
                }
            }
        })
        .await
    }

    async fn assert_leases_expire_first(&self, start_fault: impl Fn(), end_fault: impl Fn()) {
        let clock = Clock::system();
        for round in 0..ROUNDS {
            let holders = self.holders(round).await;
            // Varies the time of the fault relative to the leader's pings.
            sleep(TTL.mul_f64(0.5 + round as f64 / 7.0)).await;
            let watching = join_all(holders.iter().map(async |(_, guard)| self.deletion_time(guard, &clock).await));
            let inject_fault = async {
                join_all(holders.iter().map(|(_, guard)| guard.extend(TTL))).await;
                start_fault();
                join_all(holders.iter().map(|(_, guard)| soon(guard.lost()))).await;
            };
            let (deleted, ()) = tokio::join!(watching, inject_fault);
            for ((_, guard), deleted) in holders.iter().zip(deleted) {
                let deadline = guard.lease().deadline();
                assert!(deadline < deleted, "round {round}: {guard:?} ended {:?} late", deadline.since(deleted));
            }
            end_fault();
        }
    }
}

pub(crate) async fn an_acquire_through_a_lagging_follower_sees_the_latest_release() {
    let follower = Follower::start().await;
    let ahead = backend([follower.servers[1].address()]);
    let behind = backend([follower.servers[0].address()]);
    let mut first = claim("a");
    let mut next = claim("a");
    next.may_queue = true;
    acquires(&ahead, &mut first).await;
    is_refused(&behind, &mut next).await;
    follower.set_links(Network::Slow(Duration::from_millis(300)));
    assert_eq!(ahead.release(&first).await.unwrap(), Release::Released);
    acquires(&behind, &mut next).await;
}

pub(crate) async fn a_lease_expires_in_time_when_its_follower_is_partitioned() {
    let follower = Follower::start().await;
    let partition = || follower.set_links(Network::Silent);
    let heal = || follower.set_links(Network::Healthy);
    follower.assert_leases_expire_first(partition, heal).await;
}

pub(crate) async fn a_lease_expires_in_time_when_its_follower_pauses_after_a_response() {
    let follower = Follower::start().await;
    let pause = || follower.servers[0].stop().unwrap();
    let resume = || follower.servers[0].continue_().unwrap();
    follower.assert_leases_expire_first(pause, resume).await;
}
