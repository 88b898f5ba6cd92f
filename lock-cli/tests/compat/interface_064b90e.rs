//! The flags, variables, exit statuses and JSON fields of lockctl at 064b90e. Later releases may only add to them.
use std::os::unix::fs::symlink;
use std::{env, fs};

use lock_lab::{Port, Server, redis, soon};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::job::Job;
use crate::support::Locks;
use crate::version::Version;

/// A shell with `lockctl` on its path, in which another process holds the lock `held`.
struct Shell {
    _holder: Job,
    directory: TempDir,
    locks: Locks,
}

impl Shell {
    async fn start(version: Version) -> Self {
        let locks = Locks::new().by(version.binary());
        let directory = TempDir::new().unwrap();
        symlink(version.binary(), directory.path().join("lockctl")).unwrap();
        for (name, text) in [("c.toml", "[locks]\nurl = 'URL'"), ("c.yaml", "url: URL"), ("c.json", r#"{"url":"URL"}"#)]
        {
            fs::write(directory.path().join(name), text.replace("URL", locks.url())).unwrap();
        }
        Self { _holder: Job::start(&locks, "held").await, directory, locks }
    }

    /// Runs `line`, asserts its exit status, and returns its output.
    async fn expect(&self, status: i32, line: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(&self.directory).kill_on_drop(true);
        shell.env("PATH", format!("{}:{}", self.directory.path().display(), env::var("PATH").unwrap()));
        shell.env("LOCK_URL", self.locks.url()).env("SHELL", "/bin/sh").env_remove("LOCK_CONFIG");
        let output = soon(shell.output()).await.unwrap();
        assert_eq!(output.status.code(), Some(status), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.expect(0, line).await).unwrap()
    }
}

pub(crate) async fn flags(version: Version) {
    let shell = Shell::start(version).await;
    for flag in ["-n", "--nonblock", "--nb", "--no-wait", "-w 0", "--wait 0s", "--timeout 0.0"] {
        shell.expect(75, &format!("lockctl run {flag} held -- true")).await;
    }
    for flag in ["-e", "-x", "--exclusive"] {
        shell.expect(75, &format!("lockctl run -n {flag} held true")).await;
    }
    for flags in ["-q -E 9", "--quiet --conflict-exit-code 9"] {
        assert_eq!(shell.expect(9, &format!("lockctl run held -n {flags} true 2>&1")).await, "");
    }
    for (line, output) in [
        ("lockctl run first -c 'echo $LOCK_NAME $LOCK_TOKEN ${#LOCK_OWNER} $LOCK_URL'", "first 1 32 file:/"),
        ("lockctl run a --ttl 1m30s --label nightly --command 'lockctl inspect a'", "nightly"),
        ("lockctl release held --force --if-token 99 --json", "false"),
        ("lockctl list z --json", "[]"),
        ("unset LOCK_URL; LOCK_CONFIG=c.yaml lockctl list", "held"),
        ("unset LOCK_URL; LOCK_CONFIG=$(cat c.json) lockctl list", "held"),
        ("lockctl backends --compare redis etcd", "etcd"),
        ("lockctl conformance 1_exclusion -- --list", "1_exclusion::"),
        ("lockctl token-offset --to file:$PWD/new", "000000000000\n"),
        ("lockctl man", ".SH NAME"),
        ("lockctl man run", ".SH NAME"),
        ("lockctl -h && lockctl --help && lockctl run -h && lockctl run --help", "Usage"),
        ("lockctl -V && lockctl --version", "lockctl "),
    ] {
        let printed = shell.expect(0, line).await;
        assert!(printed.contains(output), "{line}: {printed}");
    }
    for name in ["bash", "elvish", "fish", "powershell", "zsh"] {
        assert!(shell.expect(0, &format!("lockctl completions {name}")).await.contains("inspect"));
    }
    // Both flags take precedence over the environment. Status 1 is a warning of doctor.
    for flag in [&format!("--url {}", shell.locks.url()), "--config c.toml", "--config c.json"] {
        for command in [
            "run a -c true",
            "inspect a",
            "list",
            "release a --force",
            "doctor",
            "conformance no_such_case",
            "token-offset --to file:$PWD/new",
        ] {
            shell.expect(0, &format!("LOCK_URL=invalid lockctl {command} {flag}; [ $? -le 1 ]")).await;
        }
    }
}

pub(crate) async fn exit_statuses(version: Version) {
    let shell = Shell::start(version).await;
    let closed = Port::reserve().unwrap();
    let evicting = ["--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"];
    let server = Server::start(|port| redis(port).with_args(evicting)).await.unwrap();
    let url = format!("redis://{}", server.address());
    let exhaust_tokens = format!("redis-cli -u {url} set 'lock:\thighest token' 9007199254740991");
    for (status, line) in [
        (0, "lockctl inspect free && lockctl release free --force"),
        (1, &format!("lockctl doctor --url '{url}?eviction=allowed'")),
        (42, "lockctl run a -c 'exit 42'"),
        (64, "lockctl run --no-such-flag"),
        (64, "lockctl run '' true"),
        (64, "lockctl release held"),
        (69, &format!("lockctl run a --url redis://{} true", closed.address())),
        (70, "lockctl run a -c 'lockctl release a --force; sleep 50'"),
        (71, "lockctl list >/dev/full"),
        (75, "lockctl run -n held true"),
        (76, &format!("{exhaust_tokens} && lockctl run a --url '{url}?eviction=allowed' true")),
        (77, "mkdir -m 777 open && lockctl run a --url file:$PWD/open true"),
        (78, "lockctl run a --url no-such-scheme://a true"),
        (126, "lockctl run a ./c.toml"),
        (127, "lockctl run a ./no-such-command"),
        (143, "lockctl run a -c 'kill -TERM $$'"),
    ] {
        shell.expect(status, line).await;
    }
}

pub(crate) async fn json_fields(version: Version) {
    let shell = Shell::start(version).await;
    let holder = json!({
        "name": "held", "owner": "", "token": 0, "label": "", "host": "", "pid": 0, "since": "", "remaining_ms": 0,
    });
    let capabilities = json!({
        "scope": "host", "assumption": "", "expiry_clock": "", "expiry_slack_ms": 0, "expiry_slack_percent": 0,
        "ttl_per": "claim", "ttl_min_ms": 0, "ttl_max_ms": 0, "ttl_change": "any", "fencing": "durable", "order": "",
        "wakeup": "push", "loss": "push", "restart": "tokens-no-holders", "can_list": true, "can_force_release": true,
    });
    let finding = json!({ "level": "refused", "check": "", "found": "", "consequence": "", "remedy": "" });
    let report = json!({
        "suite": { "name": "lock-conformance", "release": "", "version": 0 },
        "backend": { "name": "", "capabilities": capabilities, "unavailable": null },
        "unexpected_skips": null,
        "cases": [
            { "name": "", "since": 0, "outcome": "passed", "reason": null, "seconds": 0.5 },
            { "outcome": "skipped", "reason": "", "seconds": null },
        ],
    });
    for (line, shape) in [
        ("lockctl inspect free --json", json!(null)),
        ("lockctl inspect held --json", json!(holder)),
        ("lockctl run a -c 'lockctl inspect a --json'", json!({ "label": null })),
        ("lockctl list --json", json!([holder])),
        ("lockctl release free --force --json", json!({ "name": "free", "released": false })),
        ("lockctl backends --json", json!([capabilities, { "scheme": "file", "about": "" }])),
        ("lockctl backends --compare redis etcd --json", json!([{ "aspect": "", "from": "", "to": "" }])),
        (
            "! lockctl doctor --url file:$PWD/c.toml --json",
            json!({ "service": "", "level": "refused", "findings": [finding] }),
        ),
        ("lockctl conformance 7_no_trace::a_refused --report report >&2 && cat report", report),
    ] {
        let printed = shell.json(line).await;
        assert!(has_shape(&printed, &shape), "{line}: expected {shape:#}, found {printed:#}");
    }
}

/// In `shape`, `""` stands for any string, and a number for any number of its type. `value` may have more fields and
/// more elements.
fn has_shape(value: &Value, shape: &Value) -> bool {
    match (value, shape) {
        (Value::Object(fields), Value::Object(shapes)) => {
            shapes.iter().all(|(name, shape)| fields.get(name).is_some_and(|value| has_shape(value, shape)))
        }
        (Value::Array(values), Value::Array(shapes)) => {
            shapes.iter().all(|shape| values.iter().any(|value| has_shape(value, shape)))
        }
        (Value::Number(value), Value::Number(shape)) => value.is_u64() == shape.is_u64(),
        (Value::String(_), Value::String(shape)) if shape.is_empty() => true,
        _ => value == shape,
    }
}
