//! Cargo features and versions. A workspace build enables all features, so this reads the manifests.
use std::fs;

use toml::Table;

/// The directory of each crate, its default features, and its other ones.
const CRATES: [(&str, &str, &str); 13] = [
    ("fencelock", "", "etcd file metrics postgres redis redlock serde test-util tls-aws-lc-rs tls-ring zookeeper"),
    ("lock-cli", "conformance etcd postgres redis redlock zookeeper", ""),
    (
        "lock-config",
        "file postgres redis redlock zookeeper",
        "etcd etcd-base postgres-base redis-base redlock-base tls-aws-lc-rs tls-ring zookeeper-base",
    ),
    ("lock-core", "", "metrics serde test-util"),
    ("lock-etcd", "tls-aws-lc-rs", "tls-ring"),
    ("lock-fence", "", "etcd file object-store postgres redis sqlite"),
    ("lock-file", "", ""),
    ("lock-postgres", "tls-aws-lc-rs", "tls-ring"),
    ("lock-redis", "tls-aws-lc-rs", "tls-ring"),
    ("lock-redlock", "tls-aws-lc-rs", "tls-ring"),
    ("lock-zookeeper", "tls-aws-lc-rs", "tls-ring"),
    ("tests/conformance", "paused-time", ""),
    ("tests/lab", "", ""),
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

/// `cargo add --git` writes `version = "0.1.0"`, which admits neither 0.2 nor a pre-release.
#[test]
fn every_crate_meets_the_released_version_requirement() {
    let workspace = manifest(".");
    for (name, ..) in CRATES {
        let manifest = manifest(name);
        let version = manifest["package"]["version"].as_str().or(workspace["workspace"]["package"]["version"].as_str());
        let patch = version.unwrap().strip_prefix("0.1.");
        assert!(patch.is_some_and(|patch| patch.parse::<u32>().is_ok()), "{name} has version {version:?}");
    }
}
