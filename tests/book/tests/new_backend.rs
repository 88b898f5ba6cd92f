//! Builds the crate of "Writing a backend" from the page alone, outside the workspace, and runs the page's commands.
#![cfg(test)]

#[expect(dead_code, reason = "only the code blocks are needed")]
#[path = "pages/markdown.rs"]
mod markdown;

use std::fs;
use std::path::Path;
use std::process::Command;

use lock_lab::{Server, postgres};

use crate::markdown::{only, project};

const PAGE: &str = "backends/writing-a-backend.md";

/// Commits the working tree to a new repository, and returns its git URL in quotes.
fn publish(directory: &Path) -> String {
    const SCRIPT: &str = r#"
        rm -rf "$0" && mkdir -p "$0"
        git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$0"
        cd "$0" && git init -q && git add .
        git -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit -qm snapshot"#;
    let mut shell = Command::new("sh");
    // In a git hook, the environment names the real repository.
    shell.env_clear().env("PATH", std::env::var("PATH").unwrap()).current_dir(project(""));
    assert!(shell.args(["-ec", SCRIPT]).arg(directory).status().unwrap().success());
    format!("\"file://{}\"", directory.display())
}

#[tokio::test]
#[ignore = "it builds another lockctl and lock-compare: run scripts/test --full packaging"]
async fn the_page_is_a_complete_crate() {
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("new-backend");
    let url = publish(&work.join("repository"));
    let directory = tempfile::tempdir().unwrap();
    for (file, text) in [
        ("Cargo.toml", only(PAGE, "The manifest", "toml").replace("\"URL\"", &url)),
        ("schema.sql", only(PAGE, "The store and its URL", "sql")),
        ("src/lib.rs", only(PAGE, "The store and its URL", "rust,ignore")),
        ("tests/conformance.rs", only(PAGE, "The test", "rust,ignore")),
        ("src/main.rs", only(PAGE, "A lockctl with the scheme", "rust,ignore")),
    ] {
        let path = directory.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    // Only so that the result does not depend on the day's versions of other crates.
    fs::copy(project("Cargo.lock"), directory.path().join("Cargo.lock")).unwrap();

    // The server's default limit.
    let server = Server::start(|port| postgres(port).with_args(["-c", "max_connections=100"])).await.unwrap();
    let script = only(PAGE, "Running it", "sh").replace("5432", &server.address().port().to_string());
    let target = work.join("target");
    let stdout = run(&format!("export CC=false CXX=false PROTOC=false\n{script}"), directory.path(), &target);
    for expected in [
        "Did not check 1 rule of the store:\n  store::a_write_survives_a_restart (needs the hook",
        "the lock is held\n",
    ] {
        assert!(stdout.contains(expected), "{expected} is not in:\n{stdout}");
    }
    assert!(!stdout.contains("with_link"), "{stdout}");

    assert_has_a_row_beside_etcd(directory.path(), &target, &url);
}

fn assert_has_a_row_beside_etcd(directory: &Path, target: &Path, url: &str) {
    const SECTION: &str = "Comparing it with other backends";
    fs::create_dir(directory.join("examples")).unwrap();
    fs::write(directory.join("examples/compare.rs"), only(PAGE, SECTION, "rust,ignore")).unwrap();
    let stdout = run(&only(PAGE, SECTION, "sh").replace("URL", url), directory, target);
    println!("{stdout}");

    let row = |start: &str| {
        let line = stdout.lines().find(|line| line.starts_with(start)).unwrap();
        Vec::from_iter(line.split('|').skip(2).map(str::trim))
    };
    let faults = row("| deployment");
    let result = |start, fault| row(start)[faults.iter().position(|name| *name == fault).unwrap()];
    let of_store = ["restart", "clock jump", "paused holder", "failover"].map(|fault| result("| pgtable", fault));
    assert_eq!(of_store, ["✓", "2", "2", "?"]);
    assert_eq!(result("| etcd", "restart"), "✓");
    assert!(!stdout.contains("BUG"));
}

/// Runs `script` in `directory`, and returns its standard output.
fn run(script: &str, directory: &Path, target: &Path) -> String {
    let mut shell = Command::new("timeout");
    shell.args(["30m", "sh", "-ec", script]).current_dir(directory).env_remove("RUSTC_WORKSPACE_WRAPPER");
    let output = shell.env("CARGO_TARGET_DIR", target).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{stdout}\n{}", String::from_utf8_lossy(&output.stderr));
    stdout
}
