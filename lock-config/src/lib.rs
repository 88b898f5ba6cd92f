//! From a URL to a lock client: where schemes meet backends.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> lock_core::Result<()> {
//! let locks = lock_config::connect("memory:").await?;
//! let guard = locks.lock("orders/4711").acquire().await?;
//! println!("mine, with token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! An application has the URL in its own settings, alone or with more: that is a [`LockConfig`].
//!
//! [`connect`] knows the schemes that come with this crate, one for each backend whose feature is on:
//!
//! | scheme | feature | excludes |
//! | --- | --- | --- |
//! | `file:` | `file`, on by default | the processes of one host and one directory |
//! | `redis:`, `rediss:`, `redis+unix:`, `valkey:`, `valkeys:` | `redis`, on by default | all that reach one Redis or Valkey |
//! | `redlock:`, `redlocks:` | `redlock`, on by default | all that reach the independent Redis servers of which a majority decides |
//! | `etcd:`, `etcds:` | `etcd` | all that reach one etcd cluster |
//! | `zookeeper:`, `zookeepers:`, `zk:` | `zookeeper`, on by default | all that reach one ZooKeeper ensemble |
//! | `memory:` | none | the tasks of one process: for tests |
//!
//! Building `etcd` requires `protoc`, and `file:` requires 64-bit Linux. The features of the network backends include
//! TLS on aws-lc-rs. `redis-base`, `redlock-base`, `etcd-base` and `zookeeper-base` omit it, and can be combined with
//! `tls-ring` or `tls-aws-lc-rs`.
//!
//! A program with a backend of its own adds it to a [`Schemes`] and connects through that. There is no global registry: what
//! a URL can mean is a value that the program passes on.
mod builtin;
mod config;
mod equivalent;
mod requirement;
mod scheme;
mod schemes;
mod url;
mod value;

pub use config::LockConfig;
pub use scheme::Scheme;
pub use schemes::{Schemes, connect, connect_blocking};
