//! The tests of the book in `docs/`. Programs in Rust on its pages run as documentation tests of this crate. `tests/pages` does the rest.
#![cfg_attr(doctest, doc = include_str!("../../../README.md"))]
#![cfg_attr(doctest, doc = include_str!(concat!(env!("OUT_DIR"), "/docs/alerts.md")))]
#![cfg_attr(doctest, doc = include_str!(concat!(env!("OUT_DIR"), "/docs/first-lock.md")))]
#![cfg_attr(doctest, doc = include_str!(concat!(env!("OUT_DIR"), "/docs/leader.md")))]
#![cfg_attr(doctest, doc = include_str!(concat!(env!("OUT_DIR"), "/docs/metrics.md")))]
#![cfg_attr(doctest, doc = include_str!(concat!(env!("OUT_DIR"), "/docs/paused.md")))]
#![cfg_attr(doctest, doc = include_str!(concat!(env!("OUT_DIR"), "/docs/shutdown.md")))]
#![cfg_attr(doctest, doc = include_str!(concat!(env!("OUT_DIR"), "/docs/test-your-own-code.md")))]
