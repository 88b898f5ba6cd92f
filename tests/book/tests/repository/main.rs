//! The manifests, the test scripts and lock-core's modules are arranged as the contributor docs describe.
#![cfg(test)]

mod full;
mod layers;
mod manifests;
mod parts;
mod readme;
mod release;
mod summary;

use std::fs;
use std::path::{Path, PathBuf};

fn project(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn read(path: &str) -> String {
    fs::read_to_string(project(path)).unwrap()
}
