//! The versions of the servers that a run uses.
use std::collections::BTreeMap;
use std::process::Command;

use lock_lab::{Program, ZOOKEEPER};

use crate::Deployment;

/// Returns the version of each server program, by package.
pub(crate) fn versions(deployments: &[Deployment]) -> BTreeMap<String, String> {
    let mut versions = BTreeMap::new();
    for program in deployments.iter().filter_map(|deployment| deployment.program) {
        versions.entry(program.package.to_owned()).or_insert_with(|| version(program).unwrap_or("unknown".to_owned()));
    }
    versions
}

fn version(program: Program) -> Option<String> {
    let path = program.find().ok()?;
    let output = match std::env::var("LOCK_TEST_ZOOKEEPER_JARS") {
        _ if program != ZOOKEEPER => Command::new(path).arg("--version").output(),
        // The start script knows only the installed version.
        Ok(jars) => Command::new("java")
            .args(["-cp", &format!("{jars}/zookeeper.jar"), "org.apache.zookeeper.version.VersionInfoMain"])
            .output(),
        Err(_) => Command::new(path).arg("version").output(),
    };
    let output = String::from_utf8(output.ok()?.stdout).ok()?;
    output.lines().find(|line| line.contains(|c: char| c.is_ascii_digit())).map(str::to_owned)
}
