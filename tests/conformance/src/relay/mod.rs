//! A TCP relay on 127.0.0.1 that injects network faults.
//!
//! [`link()`] creates a relay for the suite's network hook. Other tests can control a [`Relay`] directly.
mod connection;
mod counts;
mod flow;
mod link;
mod port;
mod proxy;

pub use counts::{Counts, Traffic};
pub use flow::{Direction, Flow};
pub use link::link;
pub use port::Port;
pub use proxy::Relay;
