//! Real servers and real faults, for the tests of the backends.
//!
//! - [`Server`] is a server's process: started on a free port in a directory of its own, stopped, killed and restarted, and
//!   ended with the test however the test ends. What is started is a [`Setup`], such as [`redis()`].
//! - [`Relay`] is the network between a client and a server: it delays, holds, loses, cuts and refuses, and counts what goes
//!   through. [`link()`] is one for the hooks of the conformance suite.
//! - [`WallClocks`] sets the clocks of running servers.
//! - [`write_certificates()`] is for servers and clients that speak TLS.
//! - [`acquires`], [`is_refused`] and [`soon`] ask a backend as a client does, when a test knows the answer.
//! - [`run_tests`] runs tests that need a server's program, and says so where it is missing.
//! - [`Extra`] marks the slow tests that only `scripts/test --full` runs.
//!
//! Everything stays on 127.0.0.1. Linux only: it takes `/proc`, `setpriv` and what Linux does with ports.
mod asking;
mod certificates;
mod connection;
mod counts;
mod etcd;
mod extra;
mod flow;
mod lifeline;
mod link;
mod listener;
mod port;
mod probe;
mod program;
mod python_package;
mod redis;
mod relay;
mod server;
mod server_directory;
mod server_error;
mod setup;
mod trials;

mod wall_clocks;
mod zookeeper;

pub use asking::{PATIENCE, USUAL_TTL, acquires, is_refused, refusal, soon};
pub use certificates::write_certificates;
pub use counts::{Counts, Traffic};
pub use etcd::{ETCD, etcd};
pub use extra::Extra;
pub use flow::{Direction, Flow};
pub use link::link;
pub use port::Port;
pub use probe::Probe;
pub use program::Program;
pub use python_package::python_package;
pub use redis::{REDIS, REDIS_DURABLE, redis};
pub use relay::Relay;
pub use server::{Data, Server};
pub use server_error::{Said, ServerError};
pub use setup::Setup;
pub use trials::{Test, run_tests, run_tests_with};

pub use wall_clocks::WallClocks;
pub use zookeeper::{ZOOKEEPER, zookeeper};

pub(crate) use flow::Settings;
