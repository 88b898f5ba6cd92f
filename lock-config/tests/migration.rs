//! A configuration with `migrate_to` passes the conformance suite on real servers.
#![cfg(test)]

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use lock_config::{LockConfig, Schemes};
use lock_conformance::{Service, Suite};
use lock_core::Backend;
use lock_lab::{Data, Extra, REDIS_DURABLE, Server, ServerError, etcd, link, postgres, redis, zookeeper};
use serde_json::json;
use tokio::runtime::Runtime;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Redis,
    Redlock,
    Etcd,
    ZooKeeper,
    Postgres,
}

impl Kind {
    async fn start(self) -> Result<Vec<Server>, ServerError> {
        let durable_redis = |port| redis(port).with_args(REDIS_DURABLE);
        Ok(match self {
            Self::Redis => vec![Server::start(durable_redis).await?],
            Self::Redlock => Server::start_together(|ports: [_; 3]| ports.map(durable_redis)).await?.into(),
            Self::Etcd => Server::start_together(|[a, b]| etcd([a], [b])).await?.into(),
            Self::ZooKeeper => Server::start_together(|[a, b, c]| zookeeper([a], [b], [c])).await?.into(),
            Self::Postgres => vec![Server::start(postgres).await?],
        })
    }

    fn url(self, addresses: impl Iterator<Item = SocketAddr>) -> String {
        let hosts = Vec::from_iter(addresses.map(|address| address.to_string())).join(",");
        match self {
            Self::Postgres => format!("postgres://postgres@{hosts}"),
            _ => format!("{self:?}://{hosts}").to_lowercase(),
        }
    }
}

fn main() -> ExitCode {
    let migrations = [
        ([Kind::Redis, Kind::Etcd], false),
        ([Kind::Etcd, Kind::Postgres], true),
        ([Kind::Postgres, Kind::Redis], true),
        ([Kind::Redlock, Kind::ZooKeeper], true),
    ];
    let suites = migrations.into_iter().filter(|_| Extra::enabled()).map(|(kinds @ [old, new], is_switched)| {
        let name = format!("{old:?} to {new:?}{}", if is_switched { ", switched" } else { "" });
        Suite::starting(Extra::MIGRATION.tag(&name), move || start(kinds, is_switched))
            .with_processes(backend)
            .with_parallelism(8)
            .with_version(Suite::VERSION)
    });
    Suite::run_together(suites)
}

fn parse(config: &str) -> LockConfig {
    serde_json::from_str(config).unwrap()
}

fn backend(config: &str) -> Arc<dyn Backend> {
    Schemes::builtin().builder(parse(config)).unwrap().into_backend()
}

/// Returns the configuration in JSON. `via` maps each server's address to the one that the client connects to.
fn config(services: &[(Kind, Vec<Server>); 2], mut via: impl FnMut(SocketAddr) -> SocketAddr) -> String {
    let [old, new] =
        services.each_ref().map(|(kind, servers)| kind.url(servers.iter().map(Server::address).map(&mut via)));
    json!({ "url": old, "migrate_to": new }).to_string()
}

fn start([old, new]: [Kind; 2], is_switched: bool) -> Result<Service, ServerError> {
    let runtime = Runtime::new().unwrap();
    let services = Arc::new([(old, runtime.block_on(old.start())?), (new, runtime.block_on(new.start())?)]);
    let direct = config(&services, |address| address);
    if is_switched {
        let migration = Schemes::builtin().migration(&parse(&direct)).unwrap().unwrap();
        runtime.block_on(migration.switch(false, false)).unwrap();
    }
    let (opened, evicted, linked) = (direct.clone(), direct.clone(), Arc::clone(&services));
    Ok(Service::new(move || backend(&opened))
        .with_address(direct)
        .with_link(move || {
            let mut links = Vec::new();
            let config = config(&linked, |server| {
                let (address, set) = link(server);
                links.push(set);
                address
            });
            (backend(&config), move |network| links.iter().for_each(|set| set(network)))
        })
        .with_evict(move |name| {
            let operator = backend(&evicted);
            async move {
                operator.force_release(&name, None).await.unwrap();
                operator.close().await;
            }
        })
        .with_restart(move || {
            let services = Arc::clone(&services);
            async move {
                for server in services.iter().flat_map(|(_, servers)| servers) {
                    server.restart(Data::Kept).await.unwrap();
                }
            }
        }))
}
