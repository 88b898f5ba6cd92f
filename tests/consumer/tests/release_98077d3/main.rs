//! Programs written against 98077d3. Those of earlier releases cover the rest of its API.
#![cfg(test)]
#![allow(deprecated, reason = "released programs keep using deprecated items")]

mod application;
mod backend;
mod configuration;
mod manifests;
mod signatures;
