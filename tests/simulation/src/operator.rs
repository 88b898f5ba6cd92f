//! What happens to the hosts from outside: the faults that are not the network's, and a migration.
use std::rc::Rc;

use fastrand::Rng;
use futures_util::future::join_all;
use lock_core::ErrorKind;
use tokio::task::spawn_local;
use tokio::time::{advance, sleep};

use crate::faults::Fault;
use crate::host::{Config, Hosts};
use crate::random::{pick, skewed, up_to};
use crate::safety;

pub(crate) async fn inject_faults(hosts: Rc<Hosts>) {
    let world = &hosts.world;
    let mut rng = world.fork_rng();
    let mut restarts = Vec::new();
    for episode in &world.scenario.faults.0 {
        world.sleep_until(episode.start).await;
        let left = episode.end.saturating_sub(world.now());
        if left.is_zero() && !episode.fault.is_instant() {
            // It has passed during a pause.
            continue;
        }
        world.log(&[], format_args!("FAULT {episode}"));
        if episode.fault.is_pause() {
            safety::record_pause(world, left);
        }
        match (episode.fault, episode.host) {
            (Fault::Suspend, _) => hosts.suspend(left),
            (Fault::Stall, _) => advance(left).await,
            (Fault::ForceRelease, _) => {
                let service = &hosts.services[rng.usize(..hosts.services.len())];
                if let Some(name) = rng.choice(service.held()) {
                    service.lose_grants(&name);
                }
            }
            (Fault::Close, Some(host)) => {
                let deadline = skewed(&mut rng, world.scenario.op_timeout * 2);
                let hosts = Rc::clone(&hosts);
                restarts.push(spawn_local(async move { hosts.restart(host, deadline).await }));
            }
            _ => {}
        }
    }
    join_all(restarts).await;
}

/// Follows the steps of `docs/migration.md`, and may switch back and forth.
pub(crate) async fn migrate(hosts: Rc<Hosts>) {
    let world = &hosts.world;
    let rng = &mut world.fork_rng();
    let deploy = async |config: Config, rng: &mut Rng| {
        hosts.config.set(config);
        for host in 0..world.scenario.hosts {
            sleep(skewed(rng, world.scenario.ttl)).await;
            hosts.restart(host, up_to(rng, world.scenario.op_timeout)).await;
        }
    };
    if !matches!(hosts.config.get(), Config::Migrating) {
        deploy(Config::Migrating, rng).await;
    }
    let migration = hosts.open_migration();
    let mut config = Config::Migrating;
    for step in 0..pick(rng, &[1, 1, 2, 3]) {
        let is_back = step % 2 == 1;
        let status = loop {
            sleep(up_to(rng, world.scenario.ttl * 2)).await;
            match migration.switch(is_back, false).await {
                Ok(status) => break status,
                Err(error) if error.kind() == ErrorKind::InvalidConfig => {
                    return world.fail(None, format!("the switch is refused: {error}"));
                }
                Err(error) => world.log(&[], format_args!("operator: the switch failed: {error}")),
            }
        };
        world.log(&[], format_args!("operator: {}, offset {}", status.phase, status.token_offset));
        config = Config::One { service: usize::from(!is_back), token_offset: status.token_offset };
    }
    if rng.bool() {
        deploy(config, rng).await;
    }
}
