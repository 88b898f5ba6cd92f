//! lockctl on real services. Some tests start this program again, as a worker or as a lockctl with other schemes.
#![cfg(test)]

mod backends;
mod clients;
mod compat;
mod connect;
mod defaults;
mod health;
mod input;
mod load;
mod migration;
mod network_faults;
mod request_path;
mod support;
mod swap;
mod takeover;
mod tickets;
mod transient_errors;

use std::env;
use std::process::ExitCode;

use lock_matrix::Tests;

use crate::migration::worker;
// The frozen files of `compat` import these from here.
use crate::support::{job, version};

fn main() -> ExitCode {
    if let Ok(config) = env::var(worker::CONFIG) {
        return worker::work(&config);
    }
    if let Ok(task) = env::var(takeover::leaving::TASK) {
        return takeover::leaving::leave(&task);
    }
    if env::var_os(swap::environment::BE_APPLICATION).is_some() {
        return swap::environment::application();
    }
    if env::var_os(support::BE_LOCKCTL).is_some() {
        return lock_cli::main_with(backends::schemes().with_scheme(network_faults::bypassing_scheme()));
    }
    let mut tests = Tests::default();
    backends::register(&mut tests);
    clients::register(&mut tests);
    connect::register(&mut tests);
    defaults::register(&mut tests);
    transient_errors::register(&mut tests);
    health::register(&mut tests);
    input::register(&mut tests);
    compat::register(&mut tests);
    load::register(&mut tests);
    migration::register(&mut tests);
    network_faults::register(&mut tests);
    request_path::register(&mut tests);
    swap::register(&mut tests);
    takeover::register(&mut tests);
    tickets::register(&mut tests);
    tests.run()
}
