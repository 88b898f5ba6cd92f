//! Injects faults into real lock services and reports which guarantees hold.
//!
//! `cargo run -p lock-compare --release -- run` runs every [scenario](SCENARIOS) against every
//! [deployment](DEPLOYMENTS) and prints a matrix of outcomes. `report` renders the results saved by `run --json` as an
//! HTML page, with a timeline of one trial per cell. `explore` searches for violations with random, overlapping faults.
//! See `docs/backends/fault-injection.md` for the published results.
//!
//! # How a trial works
//!
//! A trial starts real servers and several worker processes. Each worker acquires a lock and increments a counter in a
//! protected resource, a separate process that never fails. The scenario then pauses, kills or partitions workers and
//! servers. Every process logs its events with timestamps from the host's clock. The [verdict](Verdict) is computed
//! from that log alone, without knowledge of the scenario.
//!
//! The resource keeps three counters: one ignores fencing tokens, one checks them on writes, and one checks them on
//! reads and writes. A single trial therefore shows the effect of each [fencing mode](Fence).
//!
//! # Testing your own backend
//!
//! Pass your [`Deployment`] and its URL scheme to [`main_with`]. The program then has the same command line.
//!
//! # Adding a built-in scenario or deployment
//!
//! A scenario is a file in `src/scenarios` that lists its steps in order. Scenarios are independent of the backend: if
//! a deployment does not support a fault, the scenario is [not applicable](TrialError::NotApplicable) to it. Add a new
//! scenario to the list in `src/scenarios/mod.rs`, assign it to a column in `src/grades.rs`, and name its hazards in
//! `src/hazard.rs`.
//!
//! A deployment is a file in `src/deployments` that starts and stops the servers and injects faults into them. Add a
//! new deployment to the list in `src/deployments/mod.rs`, and give it a label in `src/deployments/labels.rs`.
//! `explore` then covers the deployment too, with the faults that its [`Servers`] support.
//!
//! # Limitations
//!
//! Passing a few trials does not prove that a backend is safe. Everything runs on one host, with a shared clock and a
//! loopback network.
#![allow(clippy::missing_errors_doc, reason = "TrialError documents how a scenario step can fail")]

#[cfg(test)]
mod agreement_tests;
mod args;
mod backup;
mod baselines;
mod checks;
mod child;
mod cli;
mod deployments;
mod deprecated;
mod error;
mod explore;
mod grades;
mod hazard;
mod markdown;
mod network;
mod outcome;
mod page;
mod profile;
mod report;
#[cfg(test)]
mod requirement_tests;
mod rule;
mod run;
mod scenarios;
mod servers;
mod span;
mod summary_rows;
mod testbed;
mod throughput;
mod timeline;
mod trial;
mod trial_log;
mod tripwire;
mod verdict;
mod versions;
mod worker_handle;

use std::time::Duration;

pub use baselines::schemes;
pub use child::protocol::WorkerCommand;
pub use child::run_if_child_process;
pub use cli::{main, main_with};
pub use deployments::{DEPLOYMENTS, Deployment};
pub use error::{TrialError, TrialResult};
pub use network::Network;
pub use rule::{Finding, Rule};
pub use scenarios::{SCENARIOS, Scenario};
pub use servers::Servers;
pub use testbed::Testbed;
pub use trial::{Trial, client};
pub use trial_log::{Access, Effect, Fault, Fence, Line, TrialParameters};
pub use verdict::Verdict;
pub use worker_handle::{Pending, Worker};

// Released names that have been replaced. The types are re-exported rather than given deprecated aliases, because enum
// variants cannot be imported through an alias.
pub use child::protocol::WorkerCommand as Order;
#[allow(deprecated, reason = "it is part of the released API")]
pub use deprecated::plays_a_part;
pub use error::{TrialError as Trouble, TrialResult as Played};
pub use testbed::Testbed as Stage;
pub use trial_log::{Access as Deed, TrialParameters as Setting};

/// The TTL in most scenarios: the shortest that all backends support.
const TTL: Duration = Duration::from_secs(2);

/// The maximum TTL of the Redlock backend in the fast profile.
const REDLOCK_MAX_TTL: Duration = TTL;

/// The maximum TTL that the Redlock backend has by default, when it is created from a `redlock:` URL.
const DEFAULT_REDLOCK_MAX_TTL: Duration = Duration::from_secs(60);

/// The TTL of a client that sets none.
const DEFAULT_TTL: Duration = Duration::from_secs(30);
