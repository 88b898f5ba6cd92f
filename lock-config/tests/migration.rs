//! A configuration with `migrate_to` passes the conformance suite on real servers.
#![cfg(test)]

use std::process::ExitCode;
use std::sync::Arc;

use lock_config::{LockConfig, Schemes, unstable};
use lock_conformance::{Need, Service, Suite};
use lock_core::{Backend, Result};
use lock_lab::{Data, Extra, REDIS_DURABLE, ServerError};
use lock_matrix::{Deployment, Kind, Options, Subject};
use serde_json::json;

/// A migration to test.
#[derive(Clone, Copy)]
struct Case {
    old: Kind,
    new: Kind,
    is_switched: bool,
    lacks: &'static [Need],
}

const CASES: [Case; 4] = [
    Case { old: Kind::Redis, new: Kind::Etcd, is_switched: false, lacks: &[Need::Detach, Need::Fifo] },
    Case { old: Kind::Etcd, new: Kind::Postgres, is_switched: true, lacks: &[Need::Detach] },
    Case { old: Kind::Postgres, new: Kind::Redis, is_switched: true, lacks: &[Need::Detach, Need::Fifo] },
    Case {
        old: Kind::Redlock,
        new: Kind::ZooKeeper,
        is_switched: true,
        lacks: &[Need::Detach, Need::Fifo, Need::TtlChange],
    },
];

fn main() -> ExitCode {
    let cases: &[Case] = if Extra::enabled() { &CASES } else { &[] };
    let suites = cases.iter().map(|&Case { old, new, is_switched, lacks }| {
        let name = format!("{old:?} to {new:?}{}", if is_switched { ", switched" } else { "" });
        let subject = move || Subject { kind: old, open, lacks };
        // With more, the cases that start processes overload two cores.
        subject().suite(&Extra::MIGRATION.tag(&name), move || start(subject(), new, is_switched)).with_parallelism(4)
    });
    Suite::run_together(suites)
}

fn parse(config: &str) -> LockConfig {
    serde_json::from_str(config).unwrap()
}

fn open(config: &str) -> Result<Arc<dyn Backend>> {
    Ok(parse(config).builder()?.into_backend())
}

async fn start_durable(kind: Kind) -> Result<Deployment, ServerError> {
    let settings: &[&str] = if matches!(kind, Kind::Redis | Kind::Redlock) { &REDIS_DURABLE } else { &[] };
    Deployment::start_with(kind, Options { settings, ..Options::default() }).await
}

async fn start(subject: Subject<Arc<dyn Backend>>, new: Kind, is_switched: bool) -> Result<Service, ServerError> {
    let services = [start_durable(subject.kind).await?, start_durable(new).await?];
    let config = |[old, new]: [String; 2]| json!({ "url": old, "migrate_to": new }).to_string();
    let direct = config(services.each_ref().map(Deployment::url));
    if is_switched {
        let migration = unstable::open_migration(&Schemes::builtin(), &parse(&direct)).unwrap().unwrap();
        migration.switch(false, false).await.unwrap();
    }
    let linked = services.clone();
    Ok(subject
        .service_at(direct.clone(), move |route| config(linked.each_ref().map(|it| it.url_via("", &mut *route))))
        .with_evict(move |name| {
            let operator = open(&direct).unwrap();
            async move {
                operator.force_release(&name, None).await.unwrap();
                operator.close().await;
            }
        })
        .with_restart(move || {
            let [old, new] = services.each_ref().map(|service| service.restart(Data::Kept));
            async move {
                old.await;
                new.await;
            }
        }))
}
