//! The service ends the grant of a partitioned holder, whose lease is still valid.
use std::net::SocketAddr;

use lock_core::{LockClient, LockGuard};
use lock_lab::{Data, Relay, WallClocks, soon};
use lock_matrix::{DateShift, Deployment, Kind, Options, until};
use serde_json::json;

use super::connect;
use crate::support::service::redis_command;

const TTL: &str = "8s";

/// More than the TTL, with the margin of a record store.
const JUMP_SECONDS: u32 = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    ClockJump,
    RevokedLease,
    Eviction,
    ForceRelease,
}

struct Service {
    deployment: Deployment,
    clocks: WallClocks,
    /// For the servers that are written in Go, which ignore `clocks`.
    dates: Option<DateShift>,
    options: &'static str,
}

impl Service {
    async fn start(kind: Kind, fault: Fault) -> Self {
        let clocks = WallClocks::new(1).unwrap();
        let variables = clocks.variables(0);
        let environment = variables.each_ref().map(|(name, path)| (*name, path.to_str().unwrap()));
        let settings = match fault {
            Fault::ClockJump => Options { environment: &environment, ..Options::default() },
            Fault::Eviction => Options { settings: &["--maxmemory-policy", "volatile-ttl"], ..Options::default() },
            Fault::RevokedLease | Fault::ForceRelease => Options::default(),
        };
        let deployment = Deployment::start_with(kind, settings).await.unwrap();
        let dates = match kind {
            Kind::S3 => Some(DateShift::to(deployment.addresses()[0]).await),
            Kind::Kubernetes => Some(DateShift::to(deployment.kubernetes().proxy.address()).await),
            _ => None,
        };
        Self { deployment, clocks, dates, options: if fault == Fault::Eviction { "eviction=allowed" } else { "" } }
    }

    /// Returns a URL, and the relays through which it leads.
    async fn route(&self) -> (String, Vec<Relay>) {
        let mut relays = Vec::new();
        let servers = match &self.dates {
            Some(dates) => vec![dates.address],
            None => self.deployment.addresses(),
        };
        for server in servers {
            relays.push(Relay::to(server).await.unwrap());
        }
        let mut addresses = relays.iter().map(Relay::address);
        let mut next = || -> SocketAddr { addresses.next().unwrap() };
        let url = match self.deployment.kind {
            Kind::Kubernetes => format!("kubernetes://default?server=http://{}", next()),
            _ => self.deployment.url_via(self.options, |_| next()),
        };
        (url, relays)
    }

    async fn inject(&self, fault: Fault, operator: &LockClient) {
        match fault {
            Fault::ClockJump => match &self.dates {
                Some(dates) => dates.set_offset(JUMP_SECONDS.into()),
                None => self.clocks.set_offset(0, JUMP_SECONDS.into()).unwrap(),
            },
            Fault::RevokedLease => {
                let mut etcd = etcd_client::Client::connect([self.deployment.access.hosts()], None).await.unwrap();
                for lease in etcd.leases().await.unwrap().leases() {
                    etcd.lease_revoke(lease.id()).await.unwrap();
                }
            }
            Fault::Eviction => {
                let server = &self.deployment.servers()[0];
                redis_command(server, "CONFIG SET maxmemory 1").await;
                until(async || operator.list("").await.unwrap().is_empty()).await;
                redis_command(server, "CONFIG SET maxmemory 0").await;
            }
            Fault::ForceRelease => {
                for holder in operator.list("").await.unwrap() {
                    operator.lock(holder.name).force_release(None).await.unwrap();
                }
            }
        }
    }
}

/// Returns a client without the delay, and one with it.
async fn clients(url: &str) -> [LockClient; 2] {
    [connect(json!({ "url": url, "ttl": TTL })).await, connect(json!({ "url": url, "takeover_delay": TTL })).await]
}

pub(super) async fn two_holders_without_the_delay_and_one_with_it(kind: Kind, fault: Fault) {
    let service = Service::start(kind, fault).await;
    let (holders_url, relays) = service.route().await;
    let (url, _relays) = service.route().await;
    let [plain_holder, delayed_holder] = clients(&holders_url).await;
    let [plain, delayed] = clients(&url).await;
    let plain_guard = plain_holder.lock("plain").await.unwrap();
    let delayed_guard = delayed_holder.lock("delayed").await.unwrap();

    relays.iter().for_each(Relay::black_hole);
    service.inject(fault, &plain).await;

    let second = soon(plain.lock("plain").acquire()).await.unwrap();
    assert!(plain_guard.is_held() && second.is_held(), "the fault has not produced two holders");
    assert_taken_over(&delayed, &delayed_guard).await;
}

/// Asserts that the service grants the lock of `old` during its lease, and that the client waits for the end of that.
async fn assert_taken_over(locks: &LockClient, old: &LockGuard) {
    let lock = locks.lock(old.name().as_str());
    let grant = async {
        until(async || lock.inspect().await.unwrap().is_some_and(|holder| holder.owner != old.owner().to_string()))
            .await;
        assert!(old.is_held(), "the grant was not replaced early");
    };
    let takeover = async {
        let guard = soon(lock.acquire()).await.unwrap();
        assert!(!old.is_held(), "two clients hold the lock");
        guard
    };
    let ((), guard) = tokio::join!(grant, takeover);
    guard.finish().await.unwrap();
}

pub(super) async fn a_lock_delay_covers_lost_marks(kind: Kind) {
    let service = Service { options: "lock_delay=8s", ..Service::start(kind, Fault::ClockJump).await };
    let hold_and_partition = async || {
        let (url, relays) = service.route().await;
        let guard = connect(json!({ "url": url, "takeover_delay": TTL })).await.lock("a").await.unwrap();
        relays.iter().for_each(Relay::black_hole);
        (guard, relays)
    };
    let (first, _relays) = hold_and_partition().await;
    redis_command(&service.deployment.servers()[0], "FLUSHALL").await;
    let (second, _relays) = soon(hold_and_partition()).await;
    assert!(!first.is_held());

    let (url, _relays) = service.route().await;
    let require = "exclusion:clock-jump,exclusion:data-loss";
    let locks = connect(json!({ "url": url, "takeover_delay": TTL, "require": require })).await;
    service.inject(Fault::ClockJump, &locks).await;
    assert_taken_over(&locks, &second).await;
}

pub(super) async fn a_mark_survives_a_rolling_restart(kind: Kind) {
    let service = Deployment::start(kind).await;
    let locks = connect(json!({ "url": service.url(), "takeover_delay": "3s" })).await;
    let guard = locks.lock("leader").await.unwrap();
    for server in service.servers() {
        server.restart(Data::Lost).await.unwrap();
        until(async || {
            redis_command(server, "EXISTS lock:leader \"lock:\\twatermark @takeover:leader\"").await.starts_with(":2")
        })
        .await;
    }
    guard.finish().await.unwrap();
}
