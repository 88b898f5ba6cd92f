//! The backend for locks on an etcd cluster. Building it requires `protoc`.
//!
//! ```no_run
//! # mod fencelock { pub use {lock_core::*, lock_etcd as etcd}; }
//! use std::time::Duration;
//!
//! use fencelock::LockClient;
//! use fencelock::etcd::{EtcdBackend, EtcdConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let servers = ["one", "two", "three"].map(|host| (host, EtcdConfig::DEFAULT_PORT));
//! let locks = LockClient::new(EtcdBackend::new(EtcdConfig::new(servers)));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The methods of [`EtcdConfig`] name the URL options that they correspond to. The rest of this page is
//! `docs/backends/etcd.md` of the fencelock manual, whose other pages are in the repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]

mod backend;
mod cluster;
mod config;
mod connection;
mod error;
#[cfg(feature = "_fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod inspect;
mod keys;
mod lease;
mod list;
mod preflight;
mod protocol;
mod queue;
mod store;
mod watch;
mod watermark;

pub use backend::EtcdBackend;
pub use config::EtcdConfig;
pub use lock_core::Tls;
