//! `tests/README.md` names every folder of `tests`, and every variable that a person may set.
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::{project, read};

/// Only the scripts and the tests set these, for their child processes.
const INTERNAL_VARIABLES: [&str; 12] = [
    "LOCK_CONFORMANCE_PROCESS",
    "LOCK_CONFORMANCE_TEST_SUITE",
    "LOCK_FUZZ_TARGET",
    "LOCK_TEST_ADDED_DEPLOYMENT",
    "LOCK_TEST_COMPILER_MALLOC",
    "LOCK_TEST_CONTENDER",
    "LOCK_TEST_FLAW_OF_REDIS",
    "LOCK_TEST_HOLDER",
    "LOCK_TEST_INSTALLED",
    "LOCK_TEST_IS_ALONE",
    "LOCK_TEST_NATIVE",
    "LOCK_TEST_PORTABLE",
];

#[test]
fn the_readme_of_the_tests_names_every_folder() {
    let readme = read("tests/README.md");
    for entry in fs::read_dir(project("tests")).unwrap().map(Result::unwrap) {
        if entry.path().join("Cargo.toml").exists() {
            let name = entry.file_name().into_string().unwrap();
            assert!(readme.contains(&format!("\n| `{name}` |")), "tests/README.md lacks the folder {name}");
        }
    }
}

#[test]
fn the_readme_of_the_tests_names_every_variable() {
    let mut grep = Command::new("grep");
    grep.args(["-rohE", "--exclude-dir=target", r"\bLOCK_(CONFORMANCE|FUZZ|MUTATION|SIMULATION|TEST)_[A-Z_]+", "."]);
    let output = grep.args(["--exclude-dir=.git", "--exclude=*.md"]).current_dir(project("")).output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    let variables = BTreeSet::from_iter(stdout.lines());
    assert!(variables.contains("LOCK_TEST_FULL"), "{variables:?}");

    let readme = read("tests/README.md");
    for variable in variables.into_iter().filter(|variable| !INTERNAL_VARIABLES.contains(variable)) {
        assert!(readme.contains(&format!("`{variable}`")), "tests/README.md lacks {variable}");
    }
}
