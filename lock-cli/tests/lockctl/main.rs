//! lockctl as people use it: real processes, real signals, and the file backend in a new directory for each test.
#![cfg(test)]

mod config;
#[cfg(feature = "conformance")]
mod conformance;
mod counter;
mod default_directory;
mod flock;
mod inheritance;
mod install;
mod layout;
mod leftovers;
mod loss;
mod manual;
mod once_per;
#[cfg(fencelock_portable)]
mod portable;
mod primitives;
mod run;
mod scripts;
mod show;
mod status;
#[path = "../support/mod.rs"]
mod support;
mod temporary_directory;
mod terminal;
mod verbose;
mod waiting;
mod watchdog;
