//! The conformance test suite for lock backends.
//!
//! The suite runs a backend against its real service and checks the [backend contract](lock_core::contract), both
//! through direct [`Backend`](lock_core::Backend) calls and through a [`LockClient`](lock_core::LockClient). See
//! `docs/guide/conformance.md` for the command-line arguments and variables, and `docs/reference/conformance-suite.md`
//! for the hooks and what a passing run shows.
//!
//! # Example
//!
//! Add a test target without the default harness:
//!
//! ```toml
//! [[test]]
//! name = "conformance"
//! harness = false
//! ```
//!
//! Then pass the suite a function that creates a new backend instance on each call, as a separate client would. All
//! instances must share the same locks.
//!
//! ```no_run
//! # use lock_core::MemoryBackend;
//! use lock_conformance::Suite;
//!
//! fn main() -> std::process::ExitCode {
//!     let store = MemoryBackend::new();
//!     Suite::new("memory", move || store.clone()).with_version(Suite::VERSION).run()
//! }
//! ```
//!
//! # Main types
//!
//! - [`Suite`] configures and runs the cases. Use [`Suite::starting`] if the service must be started first, and
//!   [`Suite::with_expected_skips`] to list the cases that the backend's [`Capabilities`](lock_core::Capabilities)
//!   rule out.
//! - [`Service`] adds optional hooks, such as network faults and restarts, each of which enables more cases. The
//!   [`relay`] injects those faults into TCP connections.
//! - [`Suite::for_store`] also checks the rules of a [`Store`](lock_record::Store), on a [`StoreService`].
//! - [`Case`] is a single test case, [`Need`] is one of its requirements, and [`Outcome`] is its result.
//! - [`History`] holds the lock events captured by a [`Recorder`], and checks them against each [`Oracle`].
#[cfg(not(unix))]
compile_error!("the conformance suite requires Linux or macOS: it stops and resumes processes with signals");

mod cases;
mod history;
mod process;
pub mod relay;
mod store;
mod suite;
mod trial;
pub mod unstable;

pub use cases::all as cases;
pub use history::ghosts::Limits;
pub use history::holds::Hold;
pub use history::oracles::{Oracle, Violation};
pub use history::recorder::{Acquisition, Recorder};
pub use history::{Became, Event, History, Line, Probe, ProcessEvent, What};
pub use store::service::StoreService;
pub use suite::Suite;
pub use suite::case::Case;
pub use suite::failure::{Evidence, Failure, Outcome};
pub use suite::need::Need;
pub use suite::network::Network;
pub use suite::run::is_asked_by_a_case;
pub use suite::service::{Entry, Service};

pub(crate) use suite::seed::Seed;
pub(crate) use suite::time_scale::TimeScale;
pub(crate) use trial::Trial;
pub(crate) use trial::contender::Contender;
