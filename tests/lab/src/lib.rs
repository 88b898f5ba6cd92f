//! Test servers and fault injection for lock backends.
//!
//! - [`Server`] runs a server process on a free port in a temporary directory. It can be stopped, killed and restarted,
//!   and is terminated no matter how the test ends. A [`Setup`] describes what to run. Functions such as [`redis()`]
//!   return one.
//! - [`SentinelGroup`] runs a Redis primary with two replicas and three sentinels.
//! - [`RedisCluster`] runs a Redis Cluster.
//! - [`Kubernetes`] runs an API server on its own etcd.
//! - [`Relay`] is a TCP proxy that delays, holds or drops traffic, resets or refuses connections, and counts bytes.
//!   [`link()`] adapts it to the conformance suite's network hook. Both are from `lock_conformance::relay`.
//! - [`PeerNetwork`] partitions an etcd member or a ZooKeeper server from the others.
//! - [`WallClocks`] changes the wall clock of running servers.
//! - [`write_certificates()`] generates certificates for TLS tests.
//! - [`acquires`] and [`is_refused`] call a backend and assert the result. [`soon`] adds a timeout to a future.
//! - [`run_tests`] runs tests that need a server binary, and reports them as ignored if the binary is not installed.
//! - [`Extra`] marks the slow tests that only `scripts/test --full` runs.
//!
//! Servers and relays listen only on 127.0.0.1. The crate requires Linux, because it relies on `/proc`, `setpriv` and
//! Linux's port binding rules.
mod assertions;
mod background_runtime;
mod certificates;
mod control_plane;
mod etcd;
mod extra;
mod heavy_cases;
mod kubernetes;
mod listener;
mod minio;
mod mysql;
mod parent_death;
mod peer_network;
mod port_translator;
mod postgres;
mod probe;
mod program;
mod python_package;
mod redis;
mod redis_cluster;
mod seaweedfs;
mod sentinel;
mod server;
mod server_directory;
mod server_error;
mod setup;
mod tls_handshake;
mod trials;
mod twemproxy;
mod wall_clocks;
mod worker_processes;
mod zookeeper;

pub use assertions::{PATIENCE, USUAL_TTL, acquires, is_refused, refusal, soon};
pub use certificates::write_certificates;
#[doc(hidden)]
pub use control_plane::ControlPlane;
pub use etcd::{ETCD, etcd};
pub use extra::Extra;
#[doc(hidden)]
pub use heavy_cases::skip_heavy_cases;
pub use kubernetes::{KUBE_APISERVER, Kubernetes};
pub use lock_conformance::relay::{Counts, Direction, Flow, Port, Relay, Traffic, link};
pub use minio::{MINIO, MINIO_KEYS, minio, minio_url};
pub use mysql::{MARIADB, mysql, mysql_query};
pub use peer_network::PeerNetwork;
pub use postgres::{PGBOUNCER, PGPOOL, POSTGRES, pgbouncer, pgpool, postgres, postgres_standby, psql};
pub use probe::Probe;
pub use program::Program;
pub use python_package::python_package;
pub use redis::{REDIS, REDIS_DURABLE, redis};
pub use redis_cluster::RedisCluster;
pub use seaweedfs::{SEAWEEDFS, seaweedfs};
pub use sentinel::{SentinelGroup, redis_sentinel};
pub use server::Server;
pub use server_directory::Data;
pub use server_error::{Said, ServerError};
pub use setup::Setup;
pub use tls_handshake::wait_for_tls;
#[doc(hidden)]
pub use trials::trial;
pub use trials::{Test, run_tests, run_tests_with};
pub use twemproxy::{TWEMPROXY, twemproxy};
pub use wall_clocks::WallClocks;
pub use zookeeper::{ZOOKEEPER, zookeeper};
