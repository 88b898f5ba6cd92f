//! The public items with explicit types. Compiling is the test.
//!
//! Exhaustive enums and structs are matched exhaustively, since a new variant or field would break users.
#![allow(dead_code, reason = "these functions only have to compile")]
#![allow(clippy::type_complexity, reason = "the types are spelled out on purpose")]

mod cli;
mod config;
mod conformance;
mod core_backend;
mod core_client;
mod core_url;
mod core_values;
mod etcd;
mod file;
mod lab;
mod redis;
mod redlock;
mod zookeeper;

fn is<T>(_: T) {}

fn send<F: Future + Send>(future: F) -> F {
    future
}
