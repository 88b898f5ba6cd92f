//! The operator who migrates the hosts from one service to the other.
use std::rc::Rc;

use fastrand::Rng;
use lock_core::ErrorKind;
use tokio::time::sleep;

use crate::host::{Config, Hosts};
use crate::random::{pick, skewed, up_to};
use crate::scenario::{NEW_SERVICE, OLD_SERVICE};
use crate::seed::Family;
use crate::world::World;

/// Follows the steps of `docs/guide/migration.md`, and may switch back and forth.
pub(crate) async fn migrate(hosts: Rc<Hosts>) {
    let world = &hosts.world;
    let rng = &mut world.fork_rng();
    let deploy = async |config: Config, rng: &mut Rng| {
        hosts.config.set(config);
        let old_clients = world.ledger().clients.len();
        for host in 0..world.scenario.hosts {
            sleep(skewed(rng, world.scenario.ttl)).await;
            hosts.restart(host, up_to(rng, world.scenario.op_timeout)).await;
        }
        // A client that is draining still holds locks with its old configuration.
        while world.ledger().clients.iter().any(|client| client.is_draining) {
            sleep(world.scenario.ttl).await;
        }
        // `lockctl migrate switch` also refuses while a closed client is still releasing. The other families skip that
        // check, since it is not needed for safety: the switch copies an open takeover mark, which costs one delay.
        while world.scenario.family == Family::Orderly && has_stored_claims(world, old_clients) {
            sleep(world.scenario.ttl).await;
        }
    };
    if !matches!(hosts.config.get(), Config::Migrating) {
        deploy(Config::Migrating, rng).await;
    }
    let migration = hosts.open_migration();
    let mut config = Config::Migrating;
    for step in 0..pick(rng, &[1, 1, 2, 3]) {
        let is_back = step % 2 == 1;
        let skips_copy = false;
        let status = loop {
            sleep(up_to(rng, world.scenario.ttl * 2)).await;
            match migration.switch(is_back, skips_copy).await {
                Ok(status) => break status,
                Err(error) if error.kind() == ErrorKind::InvalidConfig => {
                    return world.fail(None, format!("the switch is refused: {error}"));
                }
                Err(error) => world.log(&[], format_args!("operator: the switch failed: {error}")),
            }
        };
        world.log(&[], format_args!("operator: {}, offset {}", status.phase, status.token_offset));
        let service = if is_back { OLD_SERVICE } else { NEW_SERVICE };
        config = Config::One { service, token_offset: status.token_offset };
    }
    if rng.bool() {
        deploy(config, rng).await;
    }
}

/// Returns whether a service still stores a claim of one of the first `clients`.
fn has_stored_claims(world: &World, clients: usize) -> bool {
    let ledger = world.ledger();
    let mut stored = ledger.claims.iter().filter(|record| record.client < clients).flat_map(|record| &record.stored);
    stored.any(|stored| stored.exists(world.now()))
}
