//! The protocol on an in-memory store, in paused time.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod driver;
mod fairness;
mod new_names;
mod overload;
mod scenarios;
mod store;
mod suite;
