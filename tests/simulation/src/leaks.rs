//! The checks that nothing remains in the services or the clients, once all operations have ended.
//!
//! They cover each client of the run. The last client of each host is still open, so `close` cannot hide a leak.
use std::time::Duration;

use tokio::time::sleep;

use crate::host::Hosts;
use crate::services::Service;

/// lock-record starts to delete an empty record within two of its reuse periods.
const DELETION_DELAY: Duration = Duration::from_secs(10);

pub(crate) fn check_claims(hosts: &Hosts) {
    let world = &hosts.world;
    for (number, record) in world.ledger().claims.iter().enumerate() {
        let name = Some(record.name().as_str());
        if let Some(index) = hosts.services.iter().position(|service| !service.is_unused(record.name())) {
            world.fail(name, format!("{} remains in service {index}", record.name()));
        }
        if record.lease.as_ref().is_some_and(|lease| lease.lease.strong_count() > 0) {
            world.fail(name, format!("the lease of claim {number} remains in memory"));
        }
    }
}

pub(crate) fn check_clients(hosts: &Hosts) {
    for client in &*hosts.clients.borrow() {
        let leftovers = client.locks.leftovers();
        if !leftovers.is_empty() {
            hosts.world.fail(None, format!("an idle client of host {} still has {leftovers:?}", client.host));
        }
    }
}

/// Waits until lock-record has deleted its empty records, and then checks its backends.
pub(crate) async fn check_record_backends(hosts: &Hosts) {
    let world = &hosts.world;
    for service in &hosts.services {
        let Service::Store(server) = service else { continue };
        sleep(DELETION_DELAY + world.scenario.recovery_time()).await;
        for backend in server.backends() {
            let leftovers = backend.leftovers();
            if !leftovers.is_empty() {
                world.fail(None, format!("an idle backend of lock-record still has {leftovers:?}"));
            }
        }
    }
}
