//! `LockConfig::from_env` beside lockctl. This program acts as the application, which holds `job` for a command.
use std::env;
use std::process::{Command, ExitCode};

use lock_config::LockConfig;

use crate::support::shell::Shell;

pub(crate) const BE_APPLICATION: &str = "BE_APPLICATION";

/// Runs the script in its first argument under the lock `job`.
pub(crate) fn application() -> ExitCode {
    tracing_subscriber::fmt().init();
    let acquire = || LockConfig::from_env()?.builder()?.build().lock("job").try_acquire_blocking();
    match acquire() {
        Ok(Some(_guard)) => {
            assert!(Command::new("sh").arg("-c").args(env::args().skip(1)).status().unwrap().success());
            ExitCode::SUCCESS
        }
        Ok(None) => ExitCode::from(75),
        Err(error) => {
            println!("{error}");
            ExitCode::from(78)
        }
    }
}

pub(super) async fn an_application_selects_the_locks_that_lockctl_does() {
    let shell = Shell::new();
    let url = shell.local_url();
    shell.write("app.toml", format!("port = 80\n[locks]\nurl = '{url}'\nnamespace = 'toml'"));
    shell.write("app.yaml", format!("\u{feff}locks:\r\n  url: {url}\r\n  namespace: yaml\r\n"));
    shell.write("other.json", r#"{ "url": "etcd://127.0.0.1:1", "namespace": "json" }"#);
    shell.write("typo.toml", "url = 'etcd://127.0.0.1:1'\nname_space = 'a'");
    shell.write("strict.toml", "url = 'etcd://127.0.0.1:1'\nrequire = 'scope:network'");
    shell.write("broken.toml", "url = 'redis://:hunter2@127.0.0.1:1");
    let program = env::current_exe().unwrap().display().to_string();
    let application = format!(r#"env {BE_APPLICATION}=yes "$1" 'lockctl run -n job true; test $? = 75'"#);
    let inline = r#"LOCK_CONFIG="{\"url\": \"$LOCAL\", \"namespace\": \"inline\"}""#;
    for (environment, status, part) in [
        ("LOCK_URL=$LOCAL", 0, "is held"),
        ("LOCK_CONFIG=app.toml", 0, "is held"),
        ("LOCK_CONFIG=app.yaml", 0, "is held"),
        ("LOCK_CONFIG=app.toml LOCK_URL=", 0, "is held"),
        ("LOCK_CONFIG=other.json LOCK_URL=$LOCAL", 0, "is held"),
        (inline, 0, "is held"),
        ("lockctl run --config app.toml outer --", 0, "is held"),
        ("lockctl run --config other.json --url $LOCAL job --", 75, ""),
        ("LOCK_CONFIG=typo.toml LOCK_URL=$LOCAL", 0, "lock.config_ignored"),
        ("LOCK_CONFIG=strict.toml LOCK_URL=$LOCAL", 78, "scope:network"),
        ("LOCK_CONFIG=broken.toml", 78, "broken.toml"),
        ("LOCK_CONFIG=missing.toml", 78, "missing.toml"),
        ("LOCK_URL=", 78, "set but empty"),
        ("", 78, "set LOCK_URL or LOCK_CONFIG"),
    ] {
        let output = shell.expect(&format!("{environment} {application}"), &program, status, part).await;
        assert!(!output.contains("hunter2"), "{output}");
    }
}
