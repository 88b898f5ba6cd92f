//! lockctl on real services. Some tests start this program again, as a worker or as a lockctl with other schemes.
#![cfg(test)]

mod backends;
mod compat;
mod connect;
mod defaults;
mod input;
mod migration;
mod support;

use std::env;
use std::process::ExitCode;

use crate::migration::worker;
// The frozen files of `compat` import these from here.
use crate::support::{job, version};

fn main() -> ExitCode {
    if let Ok(config) = env::var(worker::CONFIG) {
        return worker::work(&config);
    }
    if env::var_os(support::BE_LOCKCTL).is_some() {
        return lock_cli::main_with(backends::schemes());
    }
    let tests =
        [backends::tests(), connect::tests(), defaults::tests(), input::tests(), compat::tests(), migration::tests()];
    lock_lab::run_tests_with(tests.concat())
}
