//! Cargo features and versions. A workspace build enables all features, so this reads the manifests.
use std::fs;

use toml::Table;

/// The directory of each crate that is new or has new features, its new default features, and its other new ones.
const CRATES: [(&str, &str, &str); 8] = [
    ("fencelock", "", "kubernetes mysql record s3"),
    ("lock-cli", "kubernetes mysql s3", ""),
    ("lock-config", "kubernetes mysql s3", "kubernetes-base mysql-base s3-base"),
    ("lock-fence", "", "mysql"),
    ("lock-kubernetes", "tls-aws-lc-rs", "tls-ring"),
    ("lock-mysql", "tls-aws-lc-rs", "tls-ring"),
    ("lock-record", "", ""),
    ("lock-s3", "tls-aws-lc-rs", "tls-ring"),
];

fn manifest(directory: &str) -> Table {
    let path = format!("{}/../../{directory}/Cargo.toml", env!("CARGO_MANIFEST_DIR"));
    fs::read_to_string(path).unwrap().parse().unwrap()
}

fn enables(manifest: &Table, feature: &str, other: &str) -> bool {
    let listed = manifest["features"].get(feature).and_then(|list| list.as_array()).into_iter().flatten();
    feature == other || listed.filter_map(|name| name.as_str()).any(|name| enables(manifest, name, other))
}

#[test]
fn every_feature_exists_and_the_default_ones_stay_on() {
    for (name, default, optional) in CRATES {
        let manifest = manifest(name);
        for feature in default.split_whitespace().chain(optional.split_whitespace()) {
            assert!(manifest["features"].get(feature).is_some(), "{name} has no feature {feature}");
        }
        for feature in default.split_whitespace() {
            assert!(enables(&manifest, "default", feature), "{feature} is not a default feature of {name}");
        }
    }
}

/// `cargo add --git` writes `version = "0.1.1"`, which admits neither 0.2 nor a pre-release.
#[test]
fn every_crate_meets_the_released_version_requirement() {
    let workspace = manifest(".");
    for (name, ..) in CRATES {
        let manifest = manifest(name);
        let version = manifest["package"]["version"].as_str().or(workspace["workspace"]["package"]["version"].as_str());
        let patch = version.unwrap().strip_prefix("0.1.");
        assert!(
            patch.is_some_and(|patch| patch.parse::<u32>().is_ok_and(|patch| patch >= 1)),
            "{name} has version {version:?}"
        );
    }
}
