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

/// Skipped if either service is Redis or Redlock.
const NEED_FIFO: [&str; 13] = [
    "2_floor::a_grant_to_a_waiter_lives_as_long_as_promised",
    "3_ceiling::a_place_in_the_queue_ends_of_itself",
    "3_ceiling::a_place_that_is_asked_for_again_lives_on",
    "4_idempotence::asking_again_keeps_one_place_in_the_queue",
    "6_own_only::leaving_the_queue_leaves_the_other_waiters_alone",
    "6_own_only::a_lock_that_is_taken_away_leaves_the_waiters_their_places",
    "7_no_trace::a_refused_try_does_not_stand_before_a_waiter",
    "7_no_trace::a_try_does_not_overtake_a_waiter",
    "7_no_trace::waiters_are_served_in_order",
    "7_no_trace::waiters_for_names_that_are_almost_the_same_are_independent",
    "watching::a_place_that_is_gone_calls_at_once",
    "watching::the_next_in_the_queue_is_called",
    "processes::waiters_of_several_processes_are_served_in_order",
];

/// Skipped if either service is ZooKeeper.
const NEED_TTL_CHANGE: [&str; 4] = [
    "4_idempotence::an_ask_for_less_shortens_nothing",
    "4_idempotence::an_extension_by_less_shortens_nothing",
    "looking::what_is_left_after_an_extension_is_shown",
    "client_holding::a_lock_can_be_extended_to_a_longer_ttl",
];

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
        ([Kind::Redis, Kind::Etcd], false, NEED_FIFO.to_vec()),
        ([Kind::Etcd, Kind::Postgres], true, Vec::new()),
        ([Kind::Postgres, Kind::Redis], true, NEED_FIFO.to_vec()),
        ([Kind::Redlock, Kind::ZooKeeper], true, [&NEED_FIFO[..], &NEED_TTL_CHANGE].concat()),
    ];
    let suites = migrations.into_iter().filter(|_| Extra::enabled()).map(|(kinds @ [old, new], is_switched, skips)| {
        let name = format!("{old:?} to {new:?}{}", if is_switched { ", switched" } else { "" });
        Suite::starting(Extra::MIGRATION.tag(&name), move || start(kinds, is_switched))
            .with_processes(backend)
            .with_expected_skips(skips)
            // With more, the cases that start processes overload two cores.
            .with_parallelism(4)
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
