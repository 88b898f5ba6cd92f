//! The backend for locks on a ZooKeeper ensemble.
//!
//! ```no_run
//! # mod fencelock { pub use {lock_core::*, lock_zookeeper as zookeeper}; }
//! use std::time::Duration;
//!
//! use fencelock::LockClient;
//! use fencelock::zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let servers = ["one", "two", "three"].map(|host| (host, ZooKeeperConfig::DEFAULT_PORT));
//! let locks = LockClient::new(ZooKeeperBackend::new(ZooKeeperConfig::new(servers)));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(20)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The methods of [`ZooKeeperConfig`] name the URL options that they correspond to. The rest of this page is
//! `docs/backends/zookeeper.md` of the fencelock manual, whose other pages are in the repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]

mod backend;
mod config;
mod connection;
mod error;
#[cfg(feature = "_fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod inspect;
mod preflight;
mod protocol;
mod session;
mod watch;
mod watermark;

pub use backend::ZooKeeperBackend;
pub use config::{Acl, ZooKeeperConfig};
pub use lock_core::Tls;
