use std::fmt::Write;
use std::net::SocketAddr;

use crate::{Port, Probe, Program, Setup};

/// The Redis proxy twemproxy.
pub const TWEMPROXY: Program = Program { name: "/usr/sbin/nutcracker", package: "nutcracker" };

/// Returns the setup for a twemproxy that shards keys over `servers`. It serves its statistics on the second port.
///
/// Add settings with [`Setup::with_file`] and the path `pool.yml`. Indent each setting by two spaces.
pub fn twemproxy([port, statistics]: [Port; 2], servers: &[SocketAddr]) -> Setup {
    let mut pool = format!("locks:\n  listen: {}\n  redis: true\n  backlog: 4096\n  servers:\n", port.address());
    for server in servers {
        let _ = writeln!(pool, "    - {server}:1");
    }
    Setup::new(TWEMPROXY, port)
        .with_file("pool.yml", pool)
        .with_args(["--conf-file", "pool.yml", "--stats-addr", "127.0.0.1", "--stats-port"])
        .with_args([statistics.number().to_string()])
        .with_port(statistics)
        .with_probe(Probe::new("*1\r\n$4\r\nPING\r\n", "\r\n"))
}
