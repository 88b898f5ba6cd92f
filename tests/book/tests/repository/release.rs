//! `scripts/release`, with stand-ins for cargo's requests to crates.io and for `gh`.
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};
use std::{env, fs};

use tempfile::TempDir;

use crate::project;

/// A registry that accepts one crate for each call. Like cargo, it refuses a crate that it already has.
const CARGO: &str = r#"
    case $1 in
        metadata) echo '{"packages": [{"name": "a"}, {"name": "b"}, {"name": "c"}, {"name": "d", "publish": []}]}' ;;
        info) test -e "$CARGO_HOME/registry/src/index/${5%@*}-1.2.3" || { echo "could not find $5" >&2; exit 101; } ;;
        publish)
            for crate in a b c; do
                case "$* " in *"--exclude $crate "*) continue ;; esac
                test -z "${uploaded:-}" || { echo "error: $REFUSAL" >&2; exit 101; }
                directory=$CARGO_HOME/registry/src/index/$crate-1.2.3
                mkdir "$directory"
                echo "{\"git\": {\"sha1\": \"$(git rev-parse HEAD)\"}}" >"$directory/.cargo_vcs_info.json"
                echo "upload $crate" >>"$HOME/calls"
                uploaded=yes
            done ;;
    esac"#;

/// Prints the notes and the arguments of a new release, and refuses a second one.
const GH: &str = r#"
    case $2 in
        view) test -e "$HOME/release" && echo false ;;
        create) mkdir "$HOME/release"; cat; echo "$@" ;;
    esac"#;

const COMMIT: &str = "git -c user.name=test -c user.email=test@localhost commit -q --allow-empty -m change";

/// Runs the shell command `script` in a new repository at version 1.2.3.
fn release(script: &str) -> (Output, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    fs::create_dir_all(home.join("registry/src/index")).unwrap();
    fs::create_dir(home.join("scripts")).unwrap();
    fs::write(home.join("Cargo.toml"), "version = \"1.2.3\"\nrepository = \"https://example.com\"\n").unwrap();
    fs::write(home.join("CHANGELOG.md"), "## 1.2.3\n### Fixed\nnew\n## 1.2.2\nold\n").unwrap();
    fs::write(home.join("calls"), "").unwrap();

    let mut shell = Command::new("sh");
    shell.env_clear().env("HOME", home).env("CARGO_HOME", home).current_dir(home);
    shell.env("PATH", format!("{}:{}", home.display(), env::var("PATH").unwrap()));
    shell.env("REFUSAL", "status 429 Too Many Requests").env("RELEASE", project("scripts/release"));
    for (name, body) in [("cargo", CARGO), ("sleep", r#"echo wait >>"$HOME/calls""#), ("gh", GH)] {
        fs::write(home.join(name), format!("#!/bin/sh -e\n{body}\n")).unwrap();
        fs::set_permissions(home.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let script = format!("cp \"$RELEASE\" scripts; git init -q; {COMMIT}; {script}");
    (shell.args(["-ec", &script]).output().unwrap(), directory)
}

fn calls(directory: &TempDir) -> String {
    fs::read_to_string(directory.path().join("calls")).unwrap().trim().replace('\n', ", ")
}

#[track_caller]
fn assert_failed(output: &Output, message: &str) {
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
}

#[test]
fn each_crate_is_uploaded_once_despite_the_rate_limit_and_a_second_run() {
    let (output, directory) = release("scripts/release crates v1.2.3; scripts/release crates v1.2.3");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(calls(&directory), "upload a, wait, upload b, wait, upload c");
}

#[test]
fn another_refusal_is_not_retried() {
    let (output, directory) = release("REFUSAL='status 403 Forbidden' scripts/release crates v1.2.3");
    assert_failed(&output, "403 Forbidden");
    assert_eq!(calls(&directory), "upload a");
}

#[test]
fn a_release_does_not_mix_crates_of_two_commits() {
    let script = format!("REFUSAL=outage scripts/release crates v1.2.3 || {COMMIT}; scripts/release crates v1.2.3");
    let (output, directory) = release(&script);
    assert_failed(&output, "crates.io has a 1.2.3 from another commit");
    assert_eq!(calls(&directory), "upload a");
}

#[test]
fn a_release_needs_a_matching_tag_a_changelog_and_a_repository() {
    for (script, message) in [
        ("scripts/release crates v1.2.4", "Cargo.toml has version 1.2.3"),
        ("sed -i 's/1.2.3/& (main branch)/' CHANGELOG.md; scripts/release crates v1.2.3", "CHANGELOG.md has no"),
        ("sed -i 's|https://example.com||' Cargo.toml; scripts/release crates v1.2.3", "set repository"),
    ] {
        let (output, directory) = release(script);
        assert_failed(&output, message);
        assert_eq!(calls(&directory), "");
    }
}

#[test]
fn the_binaries_are_uploaded_once_with_their_checksums_and_the_changes() {
    let (output, _directory) = release(
        "mkdir dist; touch dist/lockctl-1.2.3-x86_64-linux.tar.gz dist/lockctl_1.2.3_amd64.deb
         scripts/release binaries v1.2.3 dist; scripts/release binaries v1.2.3 dist
         cd dist; sha256sum --check SHA256SUMS",
    );
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.starts_with("### Fixed\nnew\nrelease create v1.2.3 "), "{output:?}");
    assert!(stdout.contains(" lockctl-1.2.3-x86_64-linux.tar.gz lockctl_1.2.3_amd64.deb SHA256SUMS\n"), "{stdout}");
    assert_eq!(stdout.matches(": OK").count(), 2, "{stdout}");
}
