//! Programs written against b632b36b. Those of earlier releases cover the rest of its API.
#![cfg(test)]
#![allow(deprecated, reason = "released programs keep using deprecated items")]

mod application;
mod configuration;
mod manifests;
mod signatures;
mod store;
