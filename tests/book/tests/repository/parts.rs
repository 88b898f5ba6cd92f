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
    let readme = read("tests/README.md");
    let mut sets = BTreeSet::new();
    let mut parts = BTreeSet::from(["default", "workspace"]);
    for row in rows(&table) {
        let name = row[0];
        let paths = match row[1..] {
            ref paths if name.starts_with('@') => paths,
            ["merge" | "weekly" | "both", _minutes, ref paths @ ..] => paths,
            _ => panic!("invalid row {row:?}"),
        };
        for path in paths.iter().filter(|path| !sets.contains(*path)) {
            assert_matches_a_file(&format!("{}*", path.trim_start_matches("unit:")).replace("$*", ""));
        }
        if name.starts_with('@') {
            sets.insert(name);
        } else {
            assert!(readme.contains(&format!("\n| `{name}` |")), "tests/README.md lacks {name}");
            parts.insert(name);
        }
    }
    let script = read("scripts/test");
    let functions = script.lines().filter_map(|line| line.strip_prefix("part_")?.split('(').next());
    assert_eq!(parts, functions.collect());
}

#[test]
fn a_merge_needs_at_most_45_minutes() {
    let table = read("tests/parts.txt");
    let merge_rows = rows(&table).into_iter().filter(|row| matches!(row[1], "merge" | "both"));
    let minutes: u32 = merge_rows.map(|row| row[2].parse::<u32>().unwrap()).sum();
    assert!((1..=45).contains(&minutes), "the parts of a merge take {minutes} minutes");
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

const TABLE: &str = "@core core/\none merge 3 @core one/\ntwo weekly 4 @core *.lua$\nthree both 5 three/ unit:core/\n";

/// Runs `scripts/test --affected` after the shell command `change`, in a new repository with one commit.
fn affected(table: &str, change: &str, range: &str) -> Output {
    const SCRIPT: &str = r#"
        commit() { git add . && git -c user.name=test -c user.email=test@localhost commit -qm change; }
        add() { mkdir -p "$(dirname "$1")" && touch "$1" && commit; }
        mkdir core one tests && cp -r "$0" . && echo "$1" >tests/parts.txt && echo text >one/old
        git init -q && commit
        eval "$2"
        scripts/test --affected "$3""#;
    let directory = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    // In a git hook, the environment names the real repository.
    shell.env_clear().env("PATH", env::var("PATH").unwrap()).current_dir(&directory);
    shell.args(["-ec", SCRIPT]).arg(project("scripts")).args([table, change, range]).output().unwrap()
}

/// The last lines of the two lists of `scripts/test --affected`.
struct Totals {
    merge: String,
    weekly: String,
}

#[track_caller]
fn totals(table: &str, change: &str, range: &str) -> Totals {
    let output = affected(table, change, range);
    assert!(output.status.success(), "{change}: {output:?}");
    let stdout = String::from_utf8(output.stdout).unwrap();
    let (merge, weekly) = stdout.split_once("\nLeft to the weekly run:\n").unwrap();
    Totals { merge: merge.lines().last().unwrap().to_owned(), weekly: weekly.lines().last().unwrap().to_owned() }
}

const NONE: &str = "No part is affected.";
const ONE: &str = "About 3 min: scripts/test --full one";
const TWO: &str = "About 4 min: scripts/test --full two";
const THREE: &str = "About 5 min: scripts/test --full three";

#[test]
fn a_change_affects_the_parts_that_list_its_path() {
    for (change, range, merge, weekly) in [
        ("add core/new", "HEAD~..HEAD", ONE, TWO),
        ("add 'tests/ü b.lua'", "HEAD~..HEAD", NONE, TWO),
        ("mv one/old moved; commit", "HEAD~..HEAD", ONE, NONE),
        ("add a.lua.md; touch one/new", "HEAD~..HEAD", NONE, NONE),
        ("touch one/new", "HEAD", ONE, NONE),
        ("add one/new; add three/new", "HEAD~2", "About 8 min: scripts/test --full one three", NONE),
    ] {
        let totals = totals(TABLE, change, range);
        assert_eq!(totals.merge, merge, "{change}");
        assert_eq!(totals.weekly, weekly, "{change}");
    }
}

#[test]
fn a_unit_test_does_not_affect_the_users_of_its_library() {
    for (file, merge, weekly) in [
        ("core/src/tests.rs", THREE, NONE),
        ("core/src/lease/tests.rs", THREE, NONE),
        ("core/src/lease/tests/expiry.rs", THREE, NONE),
        ("core/src/contests.rs", ONE, TWO),
        ("core/src/tests_support/mod.rs", ONE, TWO),
        ("core/tests/api.rs", ONE, TWO),
    ] {
        let totals = totals(TABLE, &format!("add {file}"), "HEAD~");
        assert_eq!(totals.merge, merge, "{file}");
        assert_eq!(totals.weekly, weekly, "{file}");
    }
}

#[test]
fn a_merge_needs_little_for_docs_and_tests_and_everything_for_the_core() {
    let table = read("tests/parts.txt");
    let merge = |file: &str| totals(&table, &format!("add {file}"), "HEAD~").merge;
    assert_eq!(merge("docs/guide/concepts.md"), NONE);
    for test in ["lock-core/src/lifecycle/tests/acquire.rs", "lock-redis/tests/server/main.rs"] {
        assert!(merge(test).ends_with("--full oldest"), "{test}");
    }
    assert!(merge("lock-core/src/lib.rs").ends_with("--full oldest seeds mutants cost"));
}

#[test]
fn an_invalid_range_is_not_taken_for_an_empty_one() {
    for range in ["typo..HEAD", "one", "--cached"] {
        assert_eq!(affected(TABLE, "", range).status.code(), Some(64), "{range}");
    }
}
