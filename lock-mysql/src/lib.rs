//! The backend for locks in a table of MySQL or MariaDB.
//!
//! ```no_run
//! # mod fencelock { pub use {lock_core::*, lock_mysql as mysql}; }
//! use fencelock::LockClient;
//! use fencelock::mysql::{MySqlBackend, MySqlConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let config = MySqlConfig::from_url(&"mysql://app:secret@localhost/shop".parse()?)?;
//! let locks = LockClient::new(MySqlBackend::new(config));
//! locks.lock("deploy").run(async |lease| println!("fencing token {}", lease.token())).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The rest of this page is `docs/backends/mysql.md` of the fencelock manual, whose other pages are in the repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]
mod abandoned;
mod config;
mod connection;
mod dial;
mod error;
mod gate;
mod handshake;
mod ignored_options;
mod pool;
mod preflight;
mod session;
mod sql;
mod store;
mod table;
mod tls_options;
mod tls_policy;
mod variables;
mod watch;

pub use config::MySqlConfig;
pub use lock_core::Tls;
pub use store::{MySqlBackend, TableStore};
