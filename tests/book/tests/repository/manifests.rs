//! Rules for all crates of the workspace.
use std::collections::BTreeSet;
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

/// Returns a line with the name, the version and the features of each dependency of these packages.
fn dependencies(selection: &str) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--prefix=none", "--format={p} {f}"]).args(selection.split(' '));
    let output = tree.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().lines().map(|line| line.replace(" (*)", "")).collect()
}

/// One feature of a crate such as `tracing-core` would make `.ci/run` compile most of the first tier twice.
#[test]
fn the_second_tier_reuses_the_dependencies_of_the_first() {
    // These differ in TLS, or only crates that differ in TLS depend on them.
    const REBUILT: [&str; 7] = ["ahash ", "cc ", "hashbrown ", "lock-", "redis ", "winnow ", "zookeeper-client "];
    let first = dependencies("-p lock-core -p lock-quick -p lock-simulation");
    let second = dependencies("--workspace --exclude lock-quick --exclude lock-simulation --all-features");
    let rebuilt = first.difference(&second).filter(|line| !REBUILT.iter().any(|name| line.starts_with(name)));
    assert_eq!(Vec::from_iter(rebuilt), Vec::<&String>::new(), "enable the same features in tests/quick/Cargo.toml");
}
