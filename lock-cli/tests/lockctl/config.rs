//! How lockctl finds out which service to use, and how a lockctl inside its command does.

use std::fs;
use std::path::PathBuf;

use serde_json::json;
use tokio::process::Command;

use crate::support::{Locks, done, lockctl};

/// A configuration in a file beside the locks.
fn file(locks: &Locks, name: &str, text: &str) -> PathBuf {
    let file = locks.path(name);
    fs::write(&file, text.replace("URL", locks.url())).unwrap();
    file
}

/// `lockctl run a` with these options, which prints the token that it got.
fn run(options: &[&str]) -> Command {
    let mut run = lockctl();
    run.args(["run", "a"]).args(options).args(["sh", "-c", "echo $LOCK_TOKEN"]);
    run
}

#[tokio::test]
async fn an_option_comes_before_a_variable_and_a_url_before_a_configuration() {
    // Each service is known by its tokens.
    let locks = [(); 4].map(|()| Locks::new());
    let configured = |number: usize| {
        let text = format!("url = \"URL\"\ntoken_offset = {number}000\n");
        file(&locks[number], "locks.toml", &text).to_str().unwrap().to_owned()
    };
    let option = configured(1);
    let variable = configured(3);
    let token_of = async |mut run: Command| done(&mut run).await.stdout.trim_end().parse::<u64>().unwrap();

    let mut all = run(&["--url", locks[0].url(), "--config", &option]);
    all.env("LOCK_URL", locks[2].url()).env("LOCK_CONFIG", &variable);
    assert_eq!(token_of(all).await, 1);
    let mut no_url = run(&["--config", &option]);
    no_url.env("LOCK_URL", locks[2].url()).env("LOCK_CONFIG", &variable);
    assert_eq!(token_of(no_url).await, 1001);
    let mut variables = run(&[]);
    variables.env("LOCK_URL", locks[2].url()).env("LOCK_CONFIG", &variable);
    assert_eq!(token_of(variables).await, 1);
    let mut one = run(&[]);
    one.env("LOCK_URL", "").env("LOCK_CONFIG", &variable);
    assert_eq!(token_of(one).await, 3001);
    for (number, locks) in locks.iter().enumerate() {
        let was_used = fs::read_dir(locks.path("locks")).is_ok();
        assert!(was_used, "service {number} has received a request");
    }
}

#[tokio::test]
async fn a_lockctl_in_the_command_inherits_all_of_the_configuration() {
    let locks = Locks::new();
    let elsewhere = Locks::new();
    let table = "url = 'URL'\ntoken_offset = 5000\nlabel = 'configured'\nttl = '7s'\n";
    let file = file(&locks, "locks.toml", table);
    // The file may be gone by then, and the command elsewhere.
    let script = format!(
        "cd / && rm {} && {lockctl} run inner -- {lockctl} inspect inner --json; env",
        file.display(),
        lockctl = env!("CARGO_BIN_EXE_lockctl")
    );
    let mut outer = lockctl();
    outer.args(["run", "outer", "--config", file.to_str().unwrap(), "--", "sh", "-c", &script]);
    let done = done(outer.env("LOCK_URL", elsewhere.url())).await;
    assert_eq!((done.status, done.stderr.as_str()), (Some(0), ""), "{done:?}");
    let shown = done.stdout.replace(['\n', ' '], "");
    assert!(shown.contains("\"token\":5001") && shown.contains("\"label\":\"configured\""), "{done:?}");
    let remaining = shown.split("\"remaining_ms\":").nth(1).unwrap().split(',').next().unwrap();
    assert!(remaining.parse::<u64>().unwrap() <= 7000, "{done:?}");
    assert!(!done.stdout.contains("LOCK_URL="), "it would come before the configuration: {done:?}");
}

#[tokio::test]
async fn an_applications_own_settings_will_do() {
    let locks = Locks::new();
    let toml = "name = 'shop'\n[locks]\nurl = 'URL'\ntoken_offset = 100\n";
    let json = json!({ "name": "shop", "locks": { "url": "URL", "token_offset": 100 } }).to_string();
    let yaml = "name: shop\nlocks:\n  url: URL\n  token_offset: 100\n";
    for (name, text, token) in [
        ("settings.toml", toml, "101\n"),
        ("settings.json", &json, "102\n"),
        ("settings.yaml", yaml, "103\n"),
        ("settings", "name = 'shop'\nlocks = 'URL'\n", "4\n"),
    ] {
        let file = file(&locks, name, text);
        let done = done(&mut run(&["--config", file.to_str().unwrap()])).await;
        assert_eq!((done.stdout.as_str(), done.stderr.as_str()), (token, ""), "{text}");
    }
}

#[tokio::test]
async fn the_configurations_times_count_unless_an_option_says_otherwise() {
    let locks = Locks::new();
    let _holder = locks.holder("a", &[]).await;
    let file = file(&locks, "locks.toml", "url = 'URL'\nwait = '0s'\nttl = '1ms'\n");
    let config = ["--config", file.to_str().unwrap()];
    let refused = done(&mut run(&config)).await;
    assert_eq!(refused.status, Some(78), "{refused:?}");
    assert!(refused.stderr.contains("invalid TTL 1ms: expected"), "{refused:?}");
    fs::write(&file, format!("url = '{}'\nwait = '0s'\n", locks.url())).unwrap();
    let contended = done(&mut run(&config)).await;
    assert_eq!(contended.status, Some(75), "{contended:?}");
}

#[tokio::test]
async fn an_invalid_configuration_is_reported_without_its_secrets() {
    let locks = Locks::new();
    for (text, message) in [
        ("url = 'redis://me:hunter2@h'\nttl = -30\n", "invalid ttl -30"),
        ("url = 'redis://me:hunter2@h'\nttl = \n", "in line 2"),
        ("url = 'redis://me:hunter2@h\n", "in line 1"),
        ("{ \"url\": \"redis://me:hunter2@h\", }", "line 1"),
        ("%YAML 1.2\n---\nurl: \"redis://me:hunter2@h\nttl: 1s\n", "line 3"),
        ("", "missing field \"url\""),
        ("locks = 5", "invalid value 5"),
    ] {
        let name = if text.starts_with('%') { "locks.yaml" } else { "locks.toml" };
        let file = file(&locks, name, text);
        for mut run in [run(&["--config", file.to_str().unwrap()]), run(&[])] {
            let done = done(run.env("LOCK_CONFIG", &file)).await;
            assert_eq!(done.status, Some(78), "{text}: {done:?}");
            assert!(done.stderr.contains(message) && !done.stderr.contains("hunter2"), "{text}: {done:?}");
        }
    }
    for (variable, message) in [("/no/such/file", "/no/such/file"), ("{ \"url\": hunter2", "LOCK_CONFIG: invalid JSON")]
    {
        let done = done(run(&[]).env("LOCK_CONFIG", variable)).await;
        assert_eq!(done.status, Some(78), "{done:?}");
        assert!(done.stderr.contains(message) && !done.stderr.contains("hunter2"), "{done:?}");
    }
}
