//! The quorum logic passes the conformance suite on servers in memory, in paused time.
mod memory;

use std::process::ExitCode;

use lock_conformance::{Entry, Service, Suite};
use lock_redlock::{RedlockBackend, RedlockConfig};

use crate::memory::MemoryServer;

fn main() -> ExitCode {
    let start = || Ok::<_, String>(three_servers());
    let suite = Suite::starting("redlock in memory", start).with_paused_time();
    suite
        .with_expected_skips(lock_matrix::cases_needing(&[lock_conformance::Need::Fifo]))
        .with_version(Suite::VERSION)
        .run()
}

fn three_servers() -> Service {
    let servers = ["one", "two", "three"].map(MemoryServer::new);
    let opened = servers.clone();
    let evicted = servers.clone();
    let inspected = servers.clone();
    let restarted = servers.clone();
    Service::new(move || RedlockBackend::over(opened.clone(), RedlockConfig::LONGEST_LEASE))
        .with_evict(move |name| {
            evicted.iter().for_each(|server| server.evict(&name));
            async {}
        })
        .with_look(move |name| {
            let mut ttls = inspected.iter().filter_map(|server| server.stored(&name)?.left).collect::<Vec<_>>();
            ttls.sort_unstable();
            // The lock blocks other clients only until a majority is free.
            let entry = ttls.len().checked_sub(2).map(|index| Entry::new().with_remaining(ttls[index]));
            async move { entry.into_iter().collect() }
        })
        .with_restart(move || {
            restarted.iter().for_each(MemoryServer::restart);
            async { tokio::time::sleep(RedlockConfig::LONGEST_LEASE).await }
        })
}
