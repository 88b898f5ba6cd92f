//! Programs written against b0597589. Those of earlier releases cover the rest of its API.
#![cfg(test)]
#![allow(deprecated, reason = "released programs keep using deprecated items")]

mod application;
mod configuration;
mod pauses;
mod signatures;
mod store;
