//! The backend for locks in the Leases of a Kubernetes namespace.
//!
//! ```no_run
//! # mod fencelock { pub use {lock_core::*, lock_kubernetes as kubernetes}; }
//! use fencelock::LockClient;
//! use fencelock::kubernetes::{KubernetesBackend, KubernetesConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let config = KubernetesConfig::from_url(&"kubernetes://shop".parse()?)?;
//! let locks = LockClient::new(KubernetesBackend::new(config));
//! locks.lock("reindex").run(async |lease| println!("fencing token {}", lease.token())).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The rest of this page is `docs/backends/kubernetes.md` of the fencelock manual, whose other pages are in the
//! repository.
//!
//! <style>
//! .docblock a[href*=".md"] { pointer-events: none; color: inherit; }
//! .docblock a[href*=".md"]::after { content: " (docs/backends/" attr(href) ")"; }
//! </style>
//!
#![cfg_attr(not(doctest), doc = include_str!("../manual.md"))]

mod access;
mod api;
mod config;
#[cfg(feature = "_fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod lease;
mod names;
mod namespace;
mod preflight;
mod store;
mod watch;

pub use config::KubernetesConfig;
pub use lock_core::Tls;
pub use store::{KubernetesBackend, LeaseStore};
