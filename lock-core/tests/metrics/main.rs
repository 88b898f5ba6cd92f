//! The metrics, and the alert rules on top of them. Under a paused clock.
#![cfg(test)]

mod alerts;
mod counts;
mod primitives;
mod scrape;
