//! The memory backend passes the whole suite although each client needs several times the shortest TTL to connect.
//! Nothing is retried on paused time, so this fails if a case spends a short lease or a short wait on connecting.
mod remote;

use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::Suite;

const CONNECT_TIME: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    let start = || Ok::<_, String>(remote::remote(|client| client.with_connect_time(CONNECT_TIME)));
    Suite::starting("memory", start).with_paused_time().with_version(Suite::VERSION).run()
}
