//! The memory backend passes the whole suite in real time, with real threads and scheduling.
mod remote;

use std::process::ExitCode;

use lock_conformance::Suite;

fn main() -> ExitCode {
    Suite::new("memory", remote::memory()).with_version(Suite::VERSION).run()
}
