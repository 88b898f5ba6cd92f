//! Tests of the relay between clients and an echo server.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod faults;
mod flows;
mod passing;
mod support;
