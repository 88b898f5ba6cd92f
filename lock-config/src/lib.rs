//! Creates a lock client from a URL or from application settings.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> lock_core::Result<()> {
//! let locks = lock_config::connect("memory:").await?;
//! let guard = locks.lock("orders/4711").acquire().await?;
//! println!("acquired with fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! To read the URL and the client options from an application's settings, deserialize a [`LockConfig`]. It can
//! also be built in code, or with the cargo feature `env`, be read from `LOCK_URL` and `LOCK_CONFIG` as lockctl does.
//!
//! The URL's scheme selects the backend. [`connect`] supports these schemes, if the backend's cargo feature is enabled:
//!
//! | Scheme | Backend | Mutual exclusion between |
//! | --- | --- | --- |
//! | `file:` | a local directory (64-bit Linux or macOS) | processes on one host that use the same directory |
//! | `redis:`, `rediss:`, `redis+unix:`, `valkey:`, `valkeys:` | one Redis or Valkey server | all its clients |
//! | `redis+sentinel:`, `rediss+sentinel:` | the primary that Redis Sentinel names | all its clients |
//! | `redis+cluster:`, `rediss+cluster:` | the primaries of a Redis Cluster | all its clients |
//! | `redlock:`, `redlocks:` | a quorum of independent Redis servers | all their clients |
//! | `etcd:`, `etcds:` | an etcd cluster | all its clients |
//! | `zookeeper:`, `zookeepers:`, `zk:` | a ZooKeeper ensemble | all its clients |
//! | `postgres:`, `postgresql:` | a PostgreSQL database | all its clients |
//! | `mysql:`, `mariadb:` | a MySQL or MariaDB database | all its clients |
//! | `kubernetes:` | the Leases of a Kubernetes namespace | all its clients |
//! | `s3:` | the objects of an S3 bucket | all its clients |
//! | `memory:`, `memory:/NAME` | process memory, for tests; always enabled | tasks in one process with the same URL |
//! | `memory:?private=true` | a new store in process memory | tasks that use this client |
//!
//! All backends are enabled by default except `etcd`, which requires `protoc` to build. See
//! `docs/reference/configuration.md` for the cargo features, including the choice of TLS provider, and
//! `docs/reference/connections.md` for the URL syntax.
//!
//! To use a custom backend, add it to a [`Schemes`] and call [`Schemes::connect`]. There is no global registry: pass
//! the `Schemes` value to the code that connects.
mod builtin;
mod catalog;
mod config;
mod connection_string;
#[cfg(feature = "env")]
#[expect(missing_debug_implementations, reason = "the types contain a configuration's text, with its secrets")]
mod env;
mod fields;
mod memory;
mod overview;
mod preflight;
mod properties;
mod registry;
mod requirement;
mod scheme;
mod setters;
mod setup;
pub mod unstable;
mod url;
mod value;

pub use config::LockConfig;
pub use properties::SchemeProperties;
pub use registry::{Schemes, connect, connect_blocking};
pub use scheme::Scheme;
