//! Programs written against 064b90e.
#![cfg(test)]
#![allow(deprecated, reason = "released programs keep using deprecated items")]

mod application;
mod backend;
mod configuration;
mod conformance;
mod features;
mod signatures;
mod wrapper;
