//! Cargo features. A workspace build enables all of them, so this reads the manifests.
use std::fs;

use toml::Table;

#[test]
fn every_feature_exists_and_the_default_ones_stay_on() {
    let crates: [(&str, &[&str], &[&str]); 3] = [
        ("lock-core", &[], &["serde", "test-util"]),
        ("lock-config", &["file", "redis", "redlock", "zookeeper"], &["etcd"]),
        ("lock-cli", &["conformance", "etcd", "redis", "redlock", "zookeeper"], &[]),
    ];
    for (name, default, optional) in crates {
        let path = format!("{}/../../{name}/Cargo.toml", env!("CARGO_MANIFEST_DIR"));
        let manifest: Table = fs::read_to_string(path).unwrap().parse().unwrap();
        for feature in [default, optional].concat() {
            assert!(manifest["features"].get(feature).is_some(), "{name} has no feature {feature}");
        }
        for &feature in default {
            let is_on = manifest["features"]["default"].as_array().unwrap().contains(&feature.into());
            assert!(is_on, "{feature} is not a default feature of {name}");
        }
    }
}
