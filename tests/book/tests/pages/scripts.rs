//! The shell scripts of the book.
use serde_json::Value;

use crate::book::has_dedicated_test;
use crate::markdown::{Code, blocks, code, only, pages, project, read};
use crate::reference::features;
use crate::terminal::Terminal;

/// Returns the scripts that no other test covers.
fn scripts(page: &str) -> Vec<Code> {
    let is_covered = |code: &Code| has_dedicated_test(page, code) || code.text.starts_with("cargo ");
    code(page).into_iter().filter(|code| code.language == "sh" && !is_covered(code)).collect()
}

/// Checks a cargo command without running it. The slow tests run the `cargo add` lines and the examples, and
/// `scripts/test --full install` those of the README.
fn assert_valid_cargo_command(line: &str) {
    match line.strip_prefix("cargo add --git URL fencelock --features ") {
        Some(list) => assert!(list.split(',').all(|feature| features().contains(feature)), "{line}"),
        None if line.starts_with("cargo add ") || line.starts_with("cargo run --example ") => {}
        None => assert!(read("README.md").lines().any(|known| known == line), "the README lacks {line}"),
    }
}

pub(crate) async fn the_install_commands_are_those_of_the_readme() {
    read("README.md").lines().filter(|line| line.starts_with("cargo add ")).for_each(assert_valid_cargo_command);
    for page in pages().iter().filter(|page| *page != "backends/fault-injection.md") {
        for code in code(page).iter().filter(|code| code.text.starts_with("cargo ")) {
            code.text.lines().for_each(assert_valid_cargo_command);
        }
    }
}

pub(crate) async fn the_scripts_run() {
    for page in pages().iter().filter(|page| !scripts(page).is_empty()) {
        let scripts = scripts(page);
        let all: String = scripts.iter().map(|script| script.text.as_str()).collect();
        let terminal = Terminal::for_code(&all).await;
        for script in &scripts {
            let done = terminal.run("sh", &script.text).await;
            // `doctor` warns about Debian's version of etcd.
            let has_warning = done.status == Some(1) && script.text.starts_with("lockctl doctor");
            let is_quiet = done.stderr.lines().all(|line| line.contains("looked at the locks without a namespace"));
            assert!((done.status == Some(0) || has_warning) && is_quiet, "{page}:\n{}\n{done:#?}", script.text);
        }
        assert_eq!(terminal.lines_of("runs").len(), all.matches("./").count(), "{page}: not all jobs have run");
    }
}

/// The whole comparison takes minutes, so this runs a small part of it.
pub(crate) async fn the_commands_of_the_comparison_run() {
    let terminal = Terminal::for_code("").await;
    std::os::unix::fs::symlink(project("docs"), terminal.directory.path().join("docs")).unwrap();
    for script in blocks("backends/fault-injection.md", "Reproducing the results", "sh") {
        let script = script.replace("cargo run -p lock-compare --", "lock-compare");
        let script = script.replace("scripts/compare run --profile", "lock-compare run --backends file --profile");
        let script = script.replace("scripts/compare run", "lock-compare run --scenarios S0 --backends file");
        // A round with the default TTL takes minutes, so the options of `explore` are only parsed.
        let parse_only = |line: &str| match line.strip_prefix("scripts/compare explore") {
            Some(options) => format!("lock-compare explore{options} --help"),
            None => line.to_owned(),
        };
        let script = Vec::from_iter(script.lines().map(parse_only)).join("\n");
        terminal.run("sh", &script).await.expect_success();
    }
    assert!(terminal.directory.path().join("comparison.html").is_file());
}

/// The whole suite takes minutes, so this runs one group of it.
pub(crate) async fn the_steps_of_the_conformance_workflow_run() {
    let workflow: Value = serde_saphyr::from_str(&only("guide/conformance.md", "Testing a service", "yaml")).unwrap();
    let job = &workflow["jobs"]["conformance"];
    let mut steps = job["steps"].as_array().unwrap().iter().filter_map(|step| step["run"].as_str());
    let installation = steps.next().unwrap();
    assert_valid_cargo_command(installation.lines().last().unwrap());
    let variables = job["env"].as_object().unwrap().iter().map(|(name, value)| format!("export {name}={value}"));
    let script = Vec::from_iter(variables.chain(steps.map(str::to_owned))).join("\n");
    let terminal = Terminal::for_code(&script).await;
    terminal.run("sh", &format!("{script} 1_exclusion")).await.expect_success();
    let report = terminal.lines_of("conformance.xml").concat();
    assert!(report.contains("name=\"1_exclusion::") && report.contains("failures=\"0\""), "{report}");
}

pub(crate) async fn the_three_uses_in_the_readme_run() {
    let sections =
        ["Swap the backend by configuration", "Run the conformance suite in CI", "Compare the safety of backends"];
    let [swap, conformance, compare] = sections.map(|section| only("../README.md", section, "sh"));
    let terminal = Terminal::for_code(&format!("{swap}{conformance}")).await;

    assert!(terminal.run("sh", &swap).await.expect_success().starts_with("fencing token "));
    let refused = terminal.run("sh", &swap.replace("etcd://localhost", "redis://localhost")).await;
    assert_eq!(refused.status, Some(78), "{refused:#?}");

    terminal.run("sh", &format!("{} 1_exclusion", conformance.trim_end())).await.expect_success();
    assert!(terminal.lines_of("conformance.xml").concat().contains("failures=\"0\""));

    let comparison = terminal.run("sh", &compare).await.expect_success();
    assert!(comparison.contains("Differences between") && comparison.contains("zookeeper://"), "{comparison}");
}

pub(crate) async fn locks_that_are_held_for_too_long_are_found() {
    let terminal = Terminal::for_code("").await;
    let search = only("guide/operations.md", "Checking a service", "sh");
    let under_a_lock =
        |search: &str| format!("lockctl run --label nightly reindex -- sh -c '{}'", search.replace('\'', "'\\''"));
    assert_eq!(terminal.run("sh", &under_a_lock(&search)).await.expect_success(), "");
    let found = terminal.run("sh", &under_a_lock(&search.replace("> 3600", ">= 0"))).await.expect_success();
    assert!(found.starts_with("reindex on ") && found.ends_with(", nightly\n"), "{found}");
}

pub(crate) async fn the_steps_of_a_migration_run() {
    let settings = only("guide/migration.md", "Between backends", "toml");
    let terminal = Terminal::for_code(&settings).await;
    terminal.write("locks.toml", &terminal.localize(&settings));
    for step in blocks("guide/migration.md", "Between backends", "sh") {
        let done = terminal.run("sh", &step).await;
        let has_warning = done.status == Some(1) && step.starts_with("lockctl doctor");
        assert!((done.status == Some(0) || has_warning) && done.stderr.is_empty(), "{step}\n{done:#?}");
    }
    assert!(terminal.lines_of("new.toml").iter().any(|line| line.starts_with("url = \"etcd://")));
    assert_eq!(terminal.lines_of("runs"), ["reindex"]);
}

pub(crate) async fn fencing_tokens_go_on_rising_after_a_move() {
    let steps = blocks("guide/migration.md", "With downtime", "sh");
    let step = steps.iter().find(|step| step.contains("token-offset")).unwrap();
    let settings = only("guide/migration.md", "With downtime", "toml");
    let terminal = Terminal::for_code(step).await;
    let token = async |options: &str| -> u64 {
        let script = format!("lockctl run {options} reindex -- sh -c 'echo $LOCK_TOKEN'");
        terminal.run("sh", &script).await.expect_success().trim().parse().unwrap()
    };
    let old = token("--url redis://localhost").await;
    let output = terminal.run("sh", step).await.expect_success();
    let offset = output.lines().last().unwrap();
    let (shown, _) = settings.split_once("token_offset").unwrap();
    terminal.write("locks.toml", &terminal.localize(&format!("{shown}token_offset = {offset}")));
    assert!(token("--config locks.toml").await > old);
}

pub(crate) async fn a_force_release_applies_to_the_holder_that_was_seen() {
    let terminal = Terminal::for_code("").await;
    let force_release = only("guide/operations.md", "Force-releasing a lock", "sh");
    let holder = |token: &str| {
        let force_release = force_release.replace("4711", token);
        terminal.write("take", &format!("#!/bin/bash -eu\n{force_release}echo still here\n"));
        terminal.run("sh", "lockctl run --label nightly reindex -- ./take")
    };
    let spared = holder("4711").await;
    assert!(spared.stdout.contains("(\"nightly\")") && spared.stdout.ends_with("still here\n"), "{spared:#?}");
    assert_eq!(holder("$LOCK_TOKEN").await.status, Some(70));
}
