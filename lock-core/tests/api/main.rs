//! The public API. Tests that need global state are separate programs.
#![cfg(test)]

mod blocking;
mod cancellation;
mod claims;
mod closing;
mod draining;
mod extending;
mod finishing;
mod futures;
mod holding;
mod leaving_takeovers;
mod limits;
mod many_locks;
mod memory;
mod migration;
mod namespaces;
mod odd_services;
mod outages;
mod overload;
mod own_thread;
mod primitives;
mod progress;
mod releasing;
mod retries;
mod running;
mod scripted;
mod send;
mod shared;
mod short_lived_errors;
mod spawning;
mod spawning_runtimes;
mod takeover;
mod takeover_deadlines;
mod url;
mod waiting;
mod watches;
