//! The backend for locks in a directory of one host. It requires 64-bit Linux, or macOS, where it is experimental.
//!
//! ```
//! # mod fencelock { pub use {lock_core::*, lock_file as file}; }
//! use std::time::Duration;
//!
//! use fencelock::LockClient;
//! use fencelock::file::{FileBackend, FileConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! # let temporary = tempfile::tempdir().expect("a temporary directory can be created");
//! # let directory = temporary.path().join("locks");
//! let locks = LockClient::new(FileBackend::new(FileConfig::new(directory)));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Each method of [`FileConfig`] documents its URL option, if it has one. The rest of this page is a copy of
//! `docs/backends/file.md` from the fencelock manual. The manual's other pages are in the repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]

#[cfg(not(all(any(target_os = "linux", target_os = "macos"), target_pointer_width = "64")))]
compile_error!("lock-file requires 64-bit Linux or macOS");

mod backend;
mod blocking_calls;
mod call_order;
mod config;
mod error;
mod executor;
#[cfg(test)]
mod in_a_fork;
mod inspect;
mod liveness;
mod platform;
mod preflight;
mod protocol;
mod storage;
mod waiting;

pub use backend::FileBackend;
pub use config::FileConfig;
pub use liveness::life_file::life_files;
