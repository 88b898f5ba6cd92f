//! Rules for all crates of the workspace.
use std::process::Command;

use serde_json::Value;

use crate::read;

fn packages() -> Vec<Value> {
    let output = Command::new(env!("CARGO")).args(["metadata", "--no-deps", "--format-version=1"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

/// They share APIs that the compatibility policy does not cover.
#[test]
fn published_crates_require_each_other_s_exact_version() {
    let exact = concat!("=", env!("CARGO_PKG_VERSION"));
    let mut checked = 0;
    for package in packages().iter().filter(|package| package["publish"].is_null()) {
        for dependency in package["dependencies"].as_array().unwrap() {
            if dependency["path"].is_string() && dependency["kind"] != "dev" {
                assert_eq!(dependency["req"], exact, "{} in {}", dependency["name"], package["name"]);
                checked += 1;
            }
        }
    }
    assert!(checked > 0);
}

#[test]
fn no_crate_of_the_workspace_is_tested_without_its_debug_assertions() {
    let manifest: Value = toml::from_str(&read("Cargo.toml")).unwrap();
    let packages = packages();
    for profile in [&manifest["profile"]["dev"], &manifest["profile"]["test"]] {
        assert_ne!(profile["debug-assertions"], false);
        for name in packages.iter().map(|package| package["name"].as_str().unwrap()) {
            assert_ne!(profile["package"][name]["debug-assertions"], false, "{name}");
        }
    }
}
