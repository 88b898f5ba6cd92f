//! The Rust programs of the manual, as a user builds them. Doc tests have all dependencies, so they miss a missing one.
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use lock_lab::{Server, redis};

use crate::markdown::{Code, blocks, code, pages, project};

const REDIS: &str = "redis://localhost";

fn programs(page: &str) -> impl Iterator<Item = Code> {
    code(page).into_iter().filter(|code| matches!(code.language.as_str(), "rust" | "rust,no_run"))
}

pub(crate) async fn recipes_use_a_real_client() {
    for program in
        ["guide/recipes.md", "guide/periodic-jobs.md", "reference/monitoring.md"].into_iter().flat_map(programs)
    {
        assert!(program.text.contains(REDIS), "{}", program.text);
    }
}

pub(crate) async fn each_program_works_with_the_dependencies_that_it_names() {
    let installation = blocks("guide/getting-started.md", "Install", "sh").concat();
    let mut by_commands = BTreeMap::<_, Vec<_>>::new();
    for page in pages() {
        for program in programs(&page) {
            let commands = installation.clone() + &blocks(&page, &program.section, "sh").concat();
            let commands = commands.lines().filter(|line| line.starts_with("cargo add ")).map(str::to_owned);
            by_commands.entry(Vec::from_iter(commands)).or_default().push(program);
        }
    }
    let server = Server::start(redis).await.unwrap();
    for (commands, programs) in by_commands {
        let directory = tempfile::tempdir().unwrap();
        let package = directory.path();
        cargo(package, "init --name recipe --vcs none --edition 2024".split(' '));
        fs::copy(project("Cargo.lock"), package.join("Cargo.lock")).unwrap();
        for command in commands {
            add_dependency(package, &command);
        }
        // Unlike a binary, an example has the dev-dependencies.
        fs::create_dir(package.join("examples")).unwrap();
        for program in programs {
            let text = program.text.replace(REDIS, &format!("redis://{}", server.address()));
            fs::write(package.join("examples/program.rs"), &text).unwrap();
            // `file:` would use the real lock directory.
            let runs = program.language == "rust" && !text.contains(r#""file:""#);
            cargo(package, [if runs { "run" } else { "build" }, "--example", "program"]);
        }
    }
}

/// Runs a `cargo add` line, with this checkout in place of the git repository.
fn add_dependency(package: &Path, command: &str) {
    let arguments = command.strip_prefix("cargo ").unwrap();
    let name = arguments.split_once("--git URL ").and_then(|(_, rest)| rest.split(' ').next());
    let path = project(name.unwrap_or_default()).display().to_string();
    let local = |word| match word {
        "--git" => "--path",
        "URL" => &path,
        word => word,
    };
    cargo(package, arguments.split(' ').map(local));
}

fn cargo<'a>(package: &Path, arguments: impl IntoIterator<Item = &'a str>) {
    let mut command = Command::new("timeout");
    command.args(["600", env!("CARGO")]).args(arguments).current_dir(package);
    command.env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("recipes"));
    // Without this variable, rustup would compile a dependency with the toolchain that its `rust-toolchain.toml` names.
    if let Some(toolchain) = option_env!("RUSTUP_TOOLCHAIN") {
        command.env("RUSTUP_TOOLCHAIN", toolchain);
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}\n{}", String::from_utf8_lossy(&output.stderr));
}
