//! The public items that this release added or changed, with explicit types. Compiling is the test.
#![allow(dead_code, reason = "these functions only have to compile")]
#![allow(clippy::type_complexity, reason = "the types are spelled out on purpose")]

mod config;
mod conformance;
mod core_backend;
mod core_client;
mod core_primitives;
mod facade;
mod fence;
mod lab;
mod postgres;
mod redis;
mod redlock;
mod zookeeper;

fn is<T>(_: T) {}

fn send<F: Future + Send>(future: F) -> F {
    future
}
