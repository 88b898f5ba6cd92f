//! The mistakes of an operator, and how lockctl reports them.
use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use lock_lab::{Server, redis};
use lock_matrix::{Deployment, Kind};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::commands::{command, json, output, run, start, token};
use crate::support::job::Job;
use crate::support::service::lists_waiters;
use crate::support::{Locks, Output, TEST_TIMEOUT, done, finished, pid, send, within};

fn migrating(old: &str, new: &str) -> Value {
    json!({ "url": old, "migrate_to": new })
}

/// Asserts that a command has this status, and prints `text` on one of its outputs.
async fn assert_prints(config: &Value, args: &[&str], status: i32, text: &str) {
    let done = run(config, args).await;
    assert!(done.status == Some(status) && (done.stdout.clone() + &done.stderr).contains(text), "{args:?}: {done:?}");
}

/// Returns doctor's warnings about migrations.
async fn migration_warnings(config: &Value) -> String {
    let report: Value = serde_json::from_str(&run(config, &["doctor", "--json"]).await.stdout).unwrap();
    let findings = report["findings"].as_array().unwrap().iter();
    findings.filter(|it| it["check"] == "migration" && it["level"] == "warning").map(Value::to_string).collect()
}

pub(crate) async fn a_forgotten_standby_is_reported(kind: Kind) {
    let old = Deployment::start(kind).await;
    let new = Locks::new();
    let both = migrating(&old.url(), new.url());
    let mut leader = command(&both, &["run", "a", "sh", "-c", "echo; exec sleep 1000"]).spawn().unwrap();
    Output::of(&mut leader).line().await;
    let _migrating = command(&both, &["run", "a", "true"]).spawn().unwrap();
    let forgotten = Locks::at(old.url()).run("a", &[], "true").spawn().unwrap();
    // The field of `migrate status` that lists waiters, their number, and the status and message of a switch.
    let (field, count, status, text) = match kind {
        _ if !lists_waiters(kind, &old.url()).await => ("warnings", 0, 0, "waiters were not checked: old service"),
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => ("unidentified_waiters", 2, 0, "does not show its config"),
        _ => ("single_service_waiters", 1, 75, "has a waiter that uses only the old service"),
    };
    let waiters = async || json(&both, &["migrate", "status"]).await[field].as_array().unwrap().clone();
    within(TEST_TIMEOUT, async { while waiters().await.len() < count {} }).await;
    assert_prints(&both, &["migrate", "switch"], status, text).await;
    if status != 0 {
        assert_eq!(Vec::from_iter(waiters().await.iter().map(|it| it["pid"].clone())), [json!(forgotten.id())]);
        send(Signal::TERM, pid(&forgotten));
        finished(forgotten).await;
        output(&both, &["migrate", "switch"]).await;
    }
}

pub(crate) async fn busy_clients_permit_20_switches(kind: Kind) {
    busy_clients_cause_no_refusal([Kind::Redis, kind], 20).await;
}

pub(crate) async fn busy_clients_cause_no_refusal(kinds: [Kind; 2], switches: usize) {
    let services = [Deployment::start(kinds[0]).await, Deployment::start(kinds[1]).await];
    let both = migrating(&services[0].url(), &services[1].url());
    let is_done = Cell::new(false);
    let workers = [&["a"][..], &["a"], &["b", "-s"], &["c", "--permits=2"]].map(async |target| {
        while !is_done.get() {
            output(&both, &[&["run"], target, &["true"]].concat()).await;
            sleep(Duration::from_millis(10)).await;
        }
    });
    let operator = async {
        for switch in 0..switches {
            let args: &[&str] = if switch % 2 == 0 { &["migrate", "switch"] } else { &["migrate", "switch", "--back"] };
            output(&both, args).await;
        }
        is_done.set(true);
    };
    tokio::join!(join_all(workers), operator);
}

pub(crate) async fn a_rehearsal_is_reported_until_it_is_discarded() {
    let (old, _scratch, rehearsal) = start().await;
    output(&rehearsal, &["migrate", "switch"]).await;
    let new = Server::start(redis).await.unwrap();
    let both = migrating(old.url(), &format!("redis://{}", new.address()));
    let record = "lockctl/migration/file-redis/0";
    for args in [&["migrate", "status"][..], &["doctor"]] {
        assert_prints(&both, args, 1, "only the old service records the phase switched").await;
        assert_prints(&both, args, 1, &format!("`lockctl migrate discard {record}`")).await;
    }
    assert_eq!(json(&both, &["migrate", "status"]).await["warnings"].as_array().unwrap().len(), 1);
    assert_prints(&rehearsal, &["migrate", "discard", record], 78, "switch --back").await;

    assert_prints(&both, &["migrate", "discard", record], 0, "was discarded").await;
    assert_prints(&both, &["migrate", "status"], 0, "not-switched").await;
    assert_eq!(migration_warnings(&both).await, "");
    assert!(token(&both).await < token(&json!({ "url": old.url() })).await);

    // Without a second service, and beside a client that follows the switch.
    assert_prints(&rehearsal, &["run", "a", "true"], 0, "warning: only the new service records").await;
    assert_eq!(json(&json!({ "url": old.url() }), &["migrate", "discard", record]).await["discarded"], true);
    assert_eq!(migration_warnings(&json!({ "url": old.url() })).await, "");
    assert_prints(&both, &["migrate", "discard", "a"], 64, "invalid record").await;
}

pub(crate) async fn a_url_that_overrides_a_migration_is_reported() {
    let (old, _new, both) = start().await;
    let args = ["run", "a", "--url", old.url(), "true"];
    assert_prints(&both, &args, 0, "overrides the configuration's migrate_to, so").await;
    let printed = json(&both, &["migrate", "switch", "--back"]).await;
    assert_eq!((&printed["token_offset"], &*run(&printed, &args).await.stderr), (&json!(0), ""));

    let config = json!({ "url": old.url(), "token_offset": 7 });
    let overridden = done(command(&config, &["run", "a", "true"]).env("LOCK_URL", old.url())).await;
    assert!(overridden.stderr.contains("overrides the configuration's token_offset"), "{overridden:?}");
    let outer = ["run", "outer", env!("CARGO_BIN_EXE_lockctl")];
    assert_prints(&config, &[&outer[..], &args].concat(), 0, "overrides the configuration's token_offset").await;
    let unrelated = Locks::new();
    assert_eq!(run(&config, &[&outer[..], &["run", "a", "--url", unrelated.url(), "true"]].concat()).await.stderr, "");
}

pub(crate) async fn doctor_compares_a_configuration_with_the_record(kind: Kind) {
    let old = Locks::new();
    let new = Deployment::start(kind).await;
    let both = migrating(old.url(), &new.url());
    let printed = json(&both, &["migrate", "switch"]).await;
    for url in [old.url(), &new.url()] {
        let warnings = migration_warnings(&json!({ "url": url })).await;
        assert!(warnings.contains(&format!("with token_offset {}", printed["token_offset"])), "{url}: {warnings}");
    }
    assert_eq!([migration_warnings(&printed).await, migration_warnings(&both).await], ["", ""]);

    let mut swapped = printed.clone();
    swapped["migrate_to"] = old.url().into();
    assert_prints(&swapped, &["doctor"], 1, "switch --back").await;
    assert_prints(&swapped, &["migrate", "status"], 0, "url and migrate_to are swapped").await;
    assert_eq!(migration_warnings(&both).await, "");

    // A second migration has to begin with the printed offset.
    let wrong_offset = json!({ "url": new.url(), "migrate_to": old.url(), "token_offset": 1 });
    assert_prints(&wrong_offset, &["migrate", "switch"], 78, "with token_offset").await;
    let record = json(&both, &["migrate", "status"]).await["record"].take();
    let discard = ["migrate", "discard", record.as_str().unwrap()];
    assert_prints(&printed, &discard, 78, "this configuration has the token_offset").await;
    assert_prints(&json!({ "url": old.url() }), &discard, 0, "was discarded on file:").await;
    assert_eq!(migration_warnings(&swapped).await, "");
    let before = token(&printed).await;
    assert!(token(&json(&swapped, &["migrate", "switch"]).await).await > before);
}

pub(crate) async fn reset_refuses_the_record() {
    let (_old, _new, both) = start().await;
    let printed = json(&both, &["migrate", "switch"]).await;
    let before = token(&both).await;
    for config in [&both, &printed] {
        assert_prints(config, &["reset", "lockctl/migration/file-redis/0"], 64, "switch --back").await;
    }
    assert!(token(&both).await > before);
}

pub(crate) async fn one_service_under_two_names_is_refused(kind: Kind) {
    let service = Deployment::start(kind).await;
    let url = service.url();
    let both = migrating(
        &url,
        &if matches!(kind, Kind::File) { format!("{url}/.") } else { service.url_with("op_timeout=9s") },
    );
    for args in [&["run", "a", "echo", "ran"][..], &["migrate", "switch"], &["doctor"]] {
        assert_prints(&both, args, 78, "name the same service").await;
    }
}

pub(crate) async fn clients_with_swapped_urls_do_not_deadlock(kind: Kind) {
    let services = [Deployment::start(kind).await, Deployment::start(Kind::Redis).await];
    let [one, other] = services.each_ref().map(Deployment::url);
    let holders = [Job::start(&Locks::at(&one), "a").await, Job::start(&Locks::at(&other), "a").await];
    let configs = [migrating(&one, &other), migrating(&other, &one)];
    let waiters = configs.each_ref().map(|config| command(config, &["run", "a", "echo", "ran"]).spawn().unwrap());
    // Each has to wait for its first lock before either gets it.
    let is_queued = async |config: &Value| {
        let status = json(config, &["migrate", "status"]).await;
        let mut waiters = ["single_service_waiters", "unidentified_waiters"]
            .into_iter()
            .flat_map(|it| status[it].as_array().unwrap());
        waiters.any(|waiter| waiter["service"] == "new")
    };
    within(TEST_TIMEOUT, async { while !is_queued(&configs[0]).await {} }).await;
    if lists_waiters(kind, &one).await {
        within(TEST_TIMEOUT, async { while !is_queued(&configs[1]).await {} }).await;
    } else {
        sleep(Duration::from_secs(2)).await;
    }
    join_all(holders.map(Job::finish)).await;
    for waiter in waiters {
        assert_eq!(finished(waiter).await.stdout, "ran\n");
    }
}

pub(crate) async fn a_refusal_or_a_timeout_names_the_service() {
    let (_old, new, mut both) = start().await;
    let holder = Job::start(&Locks::at(both["migrate_to"].as_str().unwrap()), "a").await;
    for (args, status) in
        [(&["run", "-n", "a", "true"][..], 75), (&["run", "-w0.2", "a", "true"], 75), (&["inspect", "a"], 0)]
    {
        assert_prints(&both, args, status, "only on the new service").await;
    }
    holder.finish().await;
    new.stop().unwrap();
    both["op_timeout"] = "300ms".into();
    for args in [&["run", "-n", "a", "true"][..], &["inspect", "a"], &["list"], &["release", "a", "--force"]] {
        assert_prints(&both, args, 69, "new service").await;
    }
}
