//! The backend for locks in the objects of an S3 bucket.
//!
//! ```no_run
//! # mod fencelock { pub use {lock_core::*, lock_s3 as s3}; }
//! use fencelock::LockClient;
//! use fencelock::s3::{S3Backend, S3Config};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let config = S3Config::from_url(&"s3://shop/ci".parse()?)?;
//! let locks = LockClient::new(S3Backend::new(config));
//! locks.lock("deploy").run(async |lease| println!("fencing token {}", lease.token())).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The rest of this page is `docs/backends/s3.md` of the fencelock manual, whose other pages are in the repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]

mod amazon;
mod config;
mod credentials;
mod crypto;
mod endpoint_settings;
mod environment;
mod error;
mod identity;
mod ini;
mod layout;
mod location;
mod nested;
mod network;
mod preflight;
mod profile;
mod resolver;
mod session;
mod sessions;
mod store;
mod target;
mod transport;
mod words;

pub use config::S3Config;
pub use lock_core::Tls;
pub use store::{BucketStore, S3Backend};
