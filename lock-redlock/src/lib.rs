//! The backend for locks on a quorum of independent Redis or Valkey servers.
//!
//! ```no_run
//! # mod fencelock { pub use {lock_core::*, lock_redlock as redlock}; }
//! use fencelock::LockClient;
//! use fencelock::redlock::{RedisConfig, RedlockBackend, RedlockConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let servers = ["one", "two", "three"].map(|host| RedisConfig::new(host, RedisConfig::DEFAULT_PORT));
//! let locks = LockClient::new(RedlockBackend::new(RedlockConfig::new(servers)?));
//! let guard = locks.lock("orders/4711").acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The methods of [`RedlockConfig`] name the URL options that they correspond to. The rest of this page is
//! `docs/backends/redlock.md` of the fencelock manual, whose other pages are in the repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]

mod backend;
mod broadcast;
mod config;
mod error;
mod inspect;
pub mod instance;
pub mod majority;
mod micros;
mod preflight;
mod protocol;
mod redis;
pub mod rules;
mod watch;
mod watermark;

pub use backend::RedlockBackend;
pub use config::RedlockConfig;
pub use lock_core::Tls;
pub use lock_redis::RedisConfig;
pub use redis::Redis;

#[cfg(test)]
mod tests;
