//! lockctl as people use it: real processes, real signals, and the file backend in a new directory for each test.
#![cfg(test)]

mod config;
#[cfg(feature = "conformance")]
mod conformance;
mod counter;
mod default_directory;
mod flock;
mod install;
mod loss;
mod manual;
mod once_per;
mod primitives;
mod run;
mod show;
mod status;
#[path = "../support/mod.rs"]
mod support;
mod terminal;
mod waiting;
mod watchdog;
