//! The public items that this release added or changed, with explicit types. Compiling is the test.
#![allow(dead_code, reason = "these functions only have to compile")]
#![allow(clippy::type_complexity, reason = "the types are spelled out on purpose")]

mod backends;
mod conformance;
mod core;

fn is<T>(_: T) {}
