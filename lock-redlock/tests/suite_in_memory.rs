//! The majority's logic passes the suite over servers in memory, in paused time.
mod expected_skips;
mod memory;

use std::process::ExitCode;

use lock_conformance::{Entry, Service, Suite};
use lock_redlock::{RedlockBackend, RedlockConfig};

use crate::expected_skips::EXPECTED_SKIPS;
use crate::memory::Memory;

fn main() -> ExitCode {
    let start = || Ok::<_, String>(three());
    let suite = Suite::starting("redlock in memory", start).with_paused_time();
    suite.with_expected_skips(EXPECTED_SKIPS).with_version(Suite::VERSION).run()
}

fn three() -> Service {
    let servers = ["one", "two", "three"].map(Memory::new);
    let [opened, evicted, looked, restarted] = [(); 4].map(|()| servers.clone());
    Service::new(move || RedlockBackend::over(opened.clone(), RedlockConfig::LONGEST_LEASE))
        .with_evict(move |name| {
            evicted.iter().for_each(|server| server.evict(&name));
            async {}
        })
        .with_look(move |name| {
            let mut left = looked.iter().filter_map(|server| server.stored(&name)?.left).collect::<Vec<_>>();
            left.sort_unstable();
            // While a majority is free nobody is excluded.
            let exclude = left.len().checked_sub(2).map(|least| Entry::new().with_remaining(left[least]));
            async move { exclude.into_iter().collect() }
        })
        .with_restart(move || {
            restarted.iter().for_each(Memory::restart);
            async { tokio::time::sleep(RedlockConfig::LONGEST_LEASE).await }
        })
}
