//! The backend for locks in a PostgreSQL database.
//!
//! ```no_run
//! # mod fencelock { pub use {lock_core::*, lock_postgres as postgres}; }
//! use std::time::Duration;
//!
//! use fencelock::LockClient;
//! use fencelock::postgres::{PostgresBackend, PostgresConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let config = PostgresConfig::from_url(&"postgres://app@localhost/shop".parse()?)?;
//! let locks = LockClient::new(PostgresBackend::new(config));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The methods of [`PostgresConfig`] name the URL options that they correspond to. The rest of this page is
//! `docs/backends/postgres.md` of the fencelock manual, whose other pages are in the repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]

mod abandoned_statements;
mod backend;
mod bell;
mod config;
mod connection;
mod dial;
mod dispatcher;
mod environment;
mod error;
mod inspect;
mod install;
mod listener;
mod operation;
mod parking;
mod pending_logins;
mod permissions;
mod preflight;
mod primary;
mod protocol;
mod schema;
mod schema_layout;
mod server_check;
mod session;
mod statement;
mod tls;
mod transport;
mod url;
mod watch;
mod watermark;
mod watermark_batch;
mod worker;

pub use backend::PostgresBackend;
pub use config::PostgresConfig;
pub use lock_core::Tls;
