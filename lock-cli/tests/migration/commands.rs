//! An operator migrates from the file backend to Redis.
use std::fs;

use lock_lab::{Server, redis};
use lock_matrix::{Deployment, Kind};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::{Done, Locks, Output, done, finished, lockctl, pid, send};

/// The old service, the new one, and the configuration with both.
pub(super) async fn start() -> (Locks, Server, Value) {
    let old = Locks::new();
    let new = Server::start(redis).await.unwrap();
    let both = json!({ "url": old.url(), "migrate_to": format!("redis://{}", new.address()), "ttl": "20s" });
    (old, new, both)
}

pub(super) fn command(config: &Value, args: &[&str]) -> Command {
    let mut command = lockctl();
    command.env("LOCK_CONFIG", config.to_string()).args(args);
    command
}

pub(super) async fn run(config: &Value, args: &[&str]) -> Done {
    done(&mut command(config, args)).await
}

pub(crate) async fn output(config: &Value, args: &[&str]) -> String {
    let done = run(config, args).await;
    assert_eq!(done.status, Some(0), "{done:?}");
    done.stdout
}

pub(crate) async fn json(config: &Value, args: &[&str]) -> Value {
    serde_json::from_str(&output(config, &[args, &["--json"]].concat()).await).unwrap()
}

pub(super) async fn token(config: &Value) -> u64 {
    output(config, &["run", "a", "printenv", "LOCK_TOKEN"]).await.trim().parse().unwrap()
}

pub(crate) async fn a_switch_waits_for_holders_of_one_service() {
    let (old, _new, both) = start().await;
    let mut migrating = command(&both, &["run", "b", "sh", "-c", "echo; exec sleep 1000"]).spawn().unwrap();
    Output::of(&mut migrating).line().await;
    let (forgotten, _) = old.holder("a", &[]).await;

    let status = json(&both, &["migrate", "status"]).await;
    let [holder] = &status["single_service_holders"].as_array().unwrap()[..] else { panic!("{status}") };
    assert_eq!([&status["phase"], &holder["name"], &holder["service"]], ["not-switched", "a", "old"]);
    assert!(output(&both, &["migrate", "status"]).await.contains("is held only on the old service"));
    let refused = run(&both, &["migrate", "switch"]).await;
    assert!(refused.status == Some(75) && refused.stderr.contains("only on the old service"), "{refused:?}");
    assert_eq!(json(&both, &["migrate", "status"]).await["phase"], "not-switched");

    send(Signal::TERM, pid(&forgotten));
    finished(forgotten).await;
    output(&both, &["migrate", "switch"]).await;
    assert_eq!(json(&both, &["migrate", "status"]).await["phase"], "switched");
    assert_eq!(run(&both, &["run", "-n", "b", "true"]).await.status, Some(75));

    let new = json(&both, &["migrate", "switch"]).await;
    let mut moved = command(&new, &["run", "c", "sh", "-c", "echo; exec sleep 1000"]).spawn().unwrap();
    Output::of(&mut moved).line().await;
    output(&both, &["migrate", "switch"]).await;
    assert_eq!(run(&both, &["migrate", "switch", "--back"]).await.status, Some(75));
    let _forgotten = old.holder("a", &[]).await;
    assert_eq!(run(&both, &["migrate", "switch"]).await.status, Some(75));
    output(&both, &["migrate", "switch", "--force"]).await;
}

pub(crate) async fn the_printed_configurations_continue_the_tokens() {
    let (old, _new, both) = start().await;
    let mut tokens = vec![token(&json!({ "url": old.url() })).await, token(&both).await];
    for (args, url) in [(&["migrate", "switch"][..], "migrate_to"), (&["migrate", "switch", "--back"], "url")] {
        let printed = output(&both, args).await;
        let config = toml::from_str::<Value>(&printed).unwrap()["locks"].take();
        assert_eq!(config, json!({ "url": both[url], "token_offset": config["token_offset"], "ttl": "20s" }));
        fs::write(old.path("final.toml"), &printed).unwrap();
        let mut job = lockctl();
        job.args(["run", "a", "--config"]).arg(old.path("final.toml")).args(["printenv", "LOCK_TOKEN"]);
        tokens.extend([token(&both).await, done(&mut job).await.stdout.trim().parse().unwrap(), token(&both).await]);
        assert_eq!(output(&both, args).await, printed);
        assert_eq!(json(&both, args).await, config);
    }
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}

pub(crate) async fn a_periodic_job_does_not_run_again_on_the_new_service() {
    let (old, _new, both) = start().await;
    let job = |name| ["run", name, "--once-per", "366d", "echo", "ran"];
    assert_eq!(output(&json!({ "url": old.url() }), &job("before")).await, "ran\n");
    assert_eq!(output(&both, &job("during")).await, "ran\n");
    let new = json(&both, &["migrate", "switch"]).await;
    for (name, expected) in [("before", ""), ("during", ""), ("after", "ran\n")] {
        let done = run(&new, &job(name)).await;
        assert_eq!(done.stdout, expected, "{name}: {done:?}");
    }
}

pub(crate) async fn a_password_is_printed_only_on_request() {
    let (old, new, mut both) = start().await;
    let mut connection = redis::Client::open(format!("redis://{}", new.address())).unwrap();
    redis::cmd("CONFIG").arg(&["SET", "requirepass", "s3cret"]).exec(&mut connection).unwrap();
    both["migrate_to"] = format!("redis://:s3cret@{}", new.address()).into();
    for args in [&["migrate", "status"][..], &["migrate", "switch"], &["migrate", "switch", "--json"], &["doctor"]] {
        let done = run(&both, args).await;
        assert!(!done.stdout.is_empty() && !format!("{done:?}").contains("s3cret"), "{done:?}");
    }
    assert_eq!(json(&both, &["migrate", "switch", "--show-secrets"]).await["url"], both["migrate_to"]);
    assert_eq!(json(&both, &["migrate", "switch", "--back"]).await["url"], old.url());
}

pub(crate) async fn an_outage_is_reported_and_leaves_no_lock() {
    let (old, new, mut both) = start().await;
    new.kill().unwrap();
    both["connect_timeout"] = "1s".into();
    for args in [&["run", "-n", "a", "true"][..], &["migrate", "status"], &["migrate", "switch"]] {
        let done = run(&both, args).await;
        assert!(done.status == Some(69) && done.stderr.contains("new service"), "{done:?}");
    }
    assert_eq!(done(&mut old.run("a", &["-n"], "true")).await.status, Some(0));
}

pub(crate) async fn a_nested_lockctl_uses_both_services() {
    let (_old, _new, both) = start().await;
    let nested = json(&both, &["run", "a", env!("CARGO_BIN_EXE_lockctl"), "migrate", "status"]).await;
    assert_eq!(nested["single_service_holders"], json!([]));
}

pub(crate) async fn a_wrong_configuration_is_explained() {
    let old = Locks::new();
    for (target, expected) in [
        (Value::Null, "has no migrate_to"),
        (old.url().into(), "migrate_to is the same as url"),
        ("mongodb://127.0.0.1".into(), "migrate_to: "),
        (7.into(), "the URL of the new service"),
    ] {
        let done = run(&json!({ "url": old.url(), "migrate_to": target }), &["migrate", "switch"]).await;
        assert!(done.status == Some(78) && done.stderr.contains(expected), "{done:?}");
    }
    let doctor = run(&json!({ "url": old.url(), "migrate_to": format!("{}/.", old.url()) }), &["doctor"]).await;
    assert!(doctor.status == Some(78) && doctor.stdout.contains("name the same service"), "{doctor:?}");
}

pub(crate) async fn a_lock_is_kept_in_two_directories() {
    let old = Locks::new();
    let new = Locks::new();
    let both = json!({ "url": old.url(), "migrate_to": new.url() });
    for mode in ["-x", "-s"] {
        // The grants have to be extended, and each is released separately.
        output(&both, &["run", "a", mode, "--ttl", "2s", "sleep", "2.5"]).await;
    }
}

pub(crate) async fn tokens_and_jobs_move_in_both_directions(kind: Kind) {
    let service = Deployment::start(kind).await;
    let first = Locks::new();
    let last = Locks::new();
    let job = ["run", "--once-per", "366d", "job", "echo", "ran"];
    let mut config = json!({ "url": first.url() });
    assert_eq!(output(&config, &job).await, "ran\n");
    for next in [&service.url(), last.url()] {
        let before = token(&config).await;
        config["migrate_to"] = next.into();
        let during = token(&config).await;
        config = json(&config, &["migrate", "switch"]).await;
        assert_eq!(config["url"], next);
        assert!(before < during && during < token(&config).await);
        assert_eq!(output(&config, &job).await, "");
    }
}
