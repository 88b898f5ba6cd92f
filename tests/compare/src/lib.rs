//! Does to lock services what happens to them in production, and tells what became of the locks.
//!
//! `cargo run -p lock-compare --release -- run` plays each [scenario](SCENARIOS) on each [deployment](DEPLOYMENTS) and prints a matrix.
//! `report` makes a page of what `run --json` has kept, with a picture of one trial of each.
//!
//! # How a trial works
//!
//! Real servers are started. Workers, each a process of its own, take a lock there, and under it they count in a small
//! resource. The resource is another process, which no fault reaches. Then the scenario stops, kills or cuts off some
//! of them. All processes report what happens, with times from the machine's one clock. When the trial is over their
//! reports are judged: the [verdict](Verdict) knows nothing of the scenario.
//!
//! The resource counts three times: without checking fencing tokens, checking them with each write, and checking them with each read too. So a trial shows what
//! each of these is worth.
//!
//! # Adding a scenario or a service
//!
//! A scenario is a file in `scenarios`, and reads like a story. It knows no service: if something can't be done to a service, it is
//! [not applicable](Trouble::NotApplicable) there. A service is a file in `deployments`, which knows how to start, stop and hurt it. Each is
//! named once, in the list beside it.
//!
//! # What a trial can't show
//!
//! Five trials in which nothing went wrong don't prove that nothing can. Everything runs on one machine, with one clock and a network as fast as memory.
#![allow(clippy::missing_errors_doc, reason = "each step of a scenario fails as Trouble says")]

mod args;
mod availability;
mod baselines;
mod deployments;
mod effects;
mod matrix;
mod network;
mod notice;
mod outcome;
mod page;
mod part;
mod picture;
mod program;
mod report;
mod resource;
mod scenarios;
mod servers;
mod stage;
mod trial;
mod trial_log;
mod trouble;
mod verdict;
mod worker;

use std::time::Duration;

pub use baselines::schemes;
pub use deployments::{DEPLOYMENTS, Deployment};
pub use network::Network;
pub use part::{Order, plays_a_part};
pub use program::main;
pub use scenarios::{SCENARIOS, Scenario};
pub use servers::Servers;
pub use stage::Stage;
pub use trial::{Trial, client};
pub use trial_log::{Deed, Effect, Fault, Fence, Line, Setting};
pub use trouble::{Played, Trouble};
pub use verdict::{Finding, Rule, Verdict};
pub use worker::{Pending, Worker};

/// How long a lock outlives a holder of which nothing is heard: the shortest time that all services can do.
const TTL: Duration = Duration::from_secs(2);

/// The longest lease that anybody may have on Redlock's servers, in place of a minute.
const LONGEST_LEASE: Duration = TTL;
