//! `lockctl`, the command-line tool of fencelock. It runs a command under a lock, and terminates the command if the
//! lock is lost. It requires 64-bit Linux, or macOS, where it is experimental. See `docs/reference/lockctl.md` for its
//! commands, exit statuses and limitations.
//!
//! To build a `lockctl` with an additional backend, register the backend's URL scheme and call [`main_with`]:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     let schemes = lock_config::Schemes::builtin(); // .with("sqlite", ...)
//!     lock_cli::main_with(schemes)
//! }
//! ```
//!
//! # Cargo features
//!
//! All features are enabled by default. Disable them for a faster build that supports only file locks.
//!
//! - The name of a network backend, such as `redis`: enables that backend in [`lock_config`]. Outside the fencelock
//!   repository, building `etcd` requires `protoc`.
//! - `conformance`: enables `lockctl conformance`.

mod args;
mod commands;
mod exit;
#[cfg(feature = "_fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod holder;
mod job;
mod layout;
mod metrics;
mod migrate;
mod namespaces;
mod open_files;
mod output;
mod platform;
mod process;
mod program;
mod run;
mod semaphore;
mod service;
mod signals;
mod usage;
mod watchdog;

pub use program::main_with;
