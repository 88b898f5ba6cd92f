//! The tables of parts and of test programs, and `scripts/test --affected`.
use std::collections::BTreeSet;
use std::env;
use std::process::{Command, Output};

use crate::{project, read};

fn rows(table: &str) -> Vec<Vec<&str>> {
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_whitespace().collect()).collect()
}

#[track_caller]
fn assert_matches_a_file(pattern: &str) {
    let mut find = Command::new("find");
    find.args([".", "-name", "target", "-prune", "-o", "-path", &format!("./{pattern}"), "-print", "-quit"]);
    assert!(!find.current_dir(project("")).output().unwrap().stdout.is_empty(), "no file matches {pattern}");
}

#[test]
fn every_part_has_a_function_a_description_and_existing_paths() {
    let table = read("tests/parts.txt");
    let manual = read("docs/internals/testing.md");
    let mut sets = BTreeSet::new();
    let mut parts = BTreeSet::from(["default", "workspace"]);
    for row in rows(&table) {
        let [name, _minutes, ref paths @ ..] = row[..] else { panic!("invalid row {row:?}") };
        for path in paths.iter().filter(|path| !sets.contains(*path)) {
            assert_matches_a_file(&format!("{path}*").replace("$*", ""));
        }
        if name.starts_with('@') {
            sets.insert(name);
        } else {
            assert!(manual.contains(&format!("\n| `{name}` |")), "docs/internals/testing.md lacks {name}");
            parts.insert(name);
        }
    }
    let script = read("scripts/test");
    let functions = script.lines().filter_map(|line| line.strip_prefix("part_")?.split('(').next());
    assert_eq!(parts, functions.collect());
}

#[test]
fn every_test_program_is_in_a_group_that_runs() {
    let table = read("tests/programs.txt");
    let script = read("scripts/test");
    let first_tier = read("tests/quick/Cargo.toml");
    let rows = rows(&table);
    assert_eq!(rows.last().unwrap()[0], "*");
    for row in rows {
        let [pattern, group, ..] = row[..] else { panic!("invalid row {row:?}") };
        assert_matches_a_file(pattern);
        if group == "quick" {
            assert!(pattern == "lock-core/*" || first_tier.contains(pattern), "the first tier lacks {pattern}");
        } else {
            assert!(script.contains(&format!("group_tests {group}")), "nothing runs the group {group}");
        }
    }
}

/// Runs `scripts/test --affected` after the shell command `change`, in a new repository with one commit.
fn affected(change: &str, range: &str) -> Output {
    const TABLE: &str = "@core - core/\none 3 @core one/\ntwo 4 @core *.lua$\n";
    const SCRIPT: &str = r#"
        commit() { git add . && git -c user.name=test -c user.email=test@localhost commit -qm change; }
        mkdir core one tests && cp -r "$0" . && echo "$1" >tests/parts.txt && echo text >one/old
        git init -q && commit
        eval "$2"
        scripts/test --affected "$3""#;
    let directory = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    // In a git hook, the environment names the real repository.
    shell.env_clear().env("PATH", env::var("PATH").unwrap()).current_dir(&directory);
    shell.args(["-ec", SCRIPT]).arg(project("scripts")).args([TABLE, change, range]).output().unwrap()
}

#[test]
fn a_change_affects_the_parts_that_list_its_path() {
    for (change, range, last_line) in [
        ("touch core/new; commit", "HEAD~..HEAD", "About 7 min: scripts/test --full one two"),
        ("touch 'tests/ü b.lua'; commit", "HEAD~..HEAD", "About 4 min: scripts/test --full two"),
        ("mv one/old moved; commit", "HEAD~..HEAD", "About 3 min: scripts/test --full one"),
        ("touch a.lua.md; commit; touch one/new", "HEAD~..HEAD", "No part is affected."),
        ("touch one/new", "HEAD", "About 3 min: scripts/test --full one"),
    ] {
        let output = affected(change, range);
        assert!(output.status.success(), "{change}: {output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout).lines().last(), Some(last_line), "{change}");
    }
}

#[test]
fn an_invalid_range_is_not_taken_for_an_empty_one() {
    for range in ["typo..HEAD", "one", "--cached"] {
        assert_eq!(affected("", range).status.code(), Some(64), "{range}");
    }
}
