//! The versions of the servers that a run uses.
use std::collections::BTreeMap;
use std::path::Path;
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
    let output = version_command(program, &path).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    text.lines().find(|line| line.contains(|c: char| c.is_ascii_digit())).map(str::to_owned)
}

fn version_command(program: Program, path: &Path) -> Command {
    // ZooKeeper's start script reports only the installed version. If the tests use other JARs, read the version from
    // those.
    if program == ZOOKEEPER
        && let Ok(jars) = std::env::var("LOCK_TEST_ZOOKEEPER_JARS")
    {
        let mut java = Command::new("java");
        java.args(["-cp", &format!("{jars}/zookeeper.jar"), "org.apache.zookeeper.version.VersionInfoMain"]);
        return java;
    }
    let mut command = Command::new(path);
    command.arg(if program == ZOOKEEPER { "version" } else { "--version" });
    command
}
