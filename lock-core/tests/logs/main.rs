//! Log events. Every test here has a subscriber: `tracing` caches whether a call site is enabled, so a test without one
//! could disable an event for the others.
#![cfg(test)]

mod captured;
mod events;
mod levels;
mod output;
mod spans;
