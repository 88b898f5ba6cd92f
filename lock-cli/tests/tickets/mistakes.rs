//! Wrong tickets, setups without tickets, and steps that fail.
use std::fs::File;
use std::time::Duration;

use lock_matrix::{Deployment, Kind, until};
use rustix::process::Signal;
use serde_json::json;

use super::pipeline::{Pipeline, start};
use crate::support::job::Job;
use crate::support::service::assert_failed;
use crate::support::shell::Shell;
use crate::support::{Locks, assert_refused, done, finished, pid, send};

const TICKET: &str = "1.0123456789abcdef0123456789abcdef.7.600000.8";

pub(super) async fn a_stale_empty_or_foreign_ticket_changes_nothing(kind: Kind, round_trip: Duration) {
    let (_service, locks) = start(kind, round_trip).await;
    let stale = Pipeline::acquire(&locks, "1m").await;
    stale.release().await;
    let of_another_lock = done(&mut locks.lockctl(&["acquire", "--for", "1m", "b"])).await.stdout;
    let current = Pipeline::acquire(&locks, "1m").await;
    let altered = current.ticket.replacen(&format!(".{}.", current.token), &format!(".{}.", current.token + 1), 1);
    for (ticket, status, message) in [
        (stale.ticket.as_str(), 70, "the ticket is not valid"),
        (&of_another_lock, 70, "the ticket is not valid"),
        (TICKET, 70, "the ticket is not valid"),
        (&altered, 70, "the ticket is not valid"),
        ("", 64, "the ticket is empty"),
        (&current.ticket[..30], 64, "invalid ticket"),
    ] {
        let step = done(&mut locks.run("a", &["--ticket", ticket], "echo ran")).await;
        assert_failed(&step, status, message);
        assert_eq!(step.stdout, "");
        assert_failed(&done(&mut locks.lockctl(&["release", "--ticket", ticket, "a"])).await, status, message);
    }
    assert_eq!(locks.json(&["release", "--json", "--ticket", &of_another_lock, "b"]).await["released"], true);
    current.release().await;
}

pub(super) async fn a_backend_without_tickets_refuses_before_it_waits(kind: Kind) {
    let service = Deployment::start(kind).await;
    let locks = Locks::at(service.url());
    let holder = Job::start(&locks, "a").await;
    for command in [
        &["acquire", "--for", "10s", "a"][..],
        &["run", "--ticket", TICKET, "a", "true"],
        &["release", "--ticket", TICKET, "a"],
    ] {
        assert_failed(&done(&mut locks.lockctl(command)).await, 64, "does not support tickets; hold the lock in one");
    }
    holder.finish().await;
}

pub(super) async fn excluded_setups_are_refused_before_connecting() {
    const REDIS: &str = "redis://127.0.0.1:1";
    let shell = Shell::new();
    for (config, status, message) in [
        (json!({ "url": REDIS, "takeover_delay": "1h" }), 64, "not supported with takeover_delay"),
        (json!({ "url": REDIS, "migrate_to": "etcd://127.0.0.1:1" }), 64, "not supported during a migration"),
        (json!({ "url": format!("{REDIS}?lock_delay=30s") }), 78, "needs a longer lock_delay"),
        (
            json!({ "url": "redlock://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3" }),
            78,
            "invalid TTL 600s: expected 100ms to 60s",
        ),
        (json!({ "url": shell.local_url(), "require": "mode:detached" }), 78, "file does not support tickets; use "),
    ] {
        shell.write("c.json", config.to_string());
        shell.expect("lockctl acquire --config c.json --for 10m --wait 1h a", "", status, message).await;
    }
    for option in ["-s", "--permits 2", "--also b", "--once-per 1h"] {
        shell.expect(&format!("lockctl run --ticket $1 {option} a true"), TICKET, 64, "cannot be used with").await;
    }
    shell.expect("lockctl release --ticket $1 --force a", TICKET, 64, "cannot be used with").await;

    for backend in Locks::new().json(&["backends", "--json"]).await.as_array().unwrap() {
        let ends_with_its_process = ["file", "zookeeper"].contains(&backend["scheme"].as_str().unwrap());
        assert_eq!(backend["can_detach"], !ends_with_its_process, "{backend}");
    }
    shell.expect("lockctl backends --details | grep '^tickets'", "", 0, "yes").await;
}

pub(super) async fn a_ticket_that_cannot_be_printed_is_released() {
    let (_service, locks) = start(Kind::Redis, Duration::ZERO).await;
    let (_, closed_pipe) = std::io::pipe().unwrap();
    for output in [std::process::Stdio::from(closed_pipe), File::create("/dev/full").unwrap().into()] {
        let failed = done(locks.lockctl(&["acquire", "--for", "10m", "a"]).stdout(output)).await;
        assert_failed(&failed, 71, "standard output");
        assert!(locks.inspect("a").await.is_null());
    }
}

pub(super) async fn a_nested_use_of_a_ticket_does_not_deadlock() {
    let service = Deployment::start(Kind::Redis).await;
    let shell = Shell::new();
    for nested in ["run --ticket $ticket a true", "release --ticket $ticket a", "run a true", "acquire --for 1m a"] {
        let script = format!(
            "export LOCK_URL=$1; ticket=$(lockctl acquire --for 1m a)
             lockctl run --ticket $ticket a -- lockctl {nested}
             echo status $?; lockctl release --ticket $ticket a"
        );
        let output = shell.expect(&script, &service.url(), 0, "status 75").await;
        assert!(output.contains("an enclosing lockctl run already holds"), "{output}");
    }
}

pub(super) async fn a_failed_or_interrupted_step_keeps_the_lock() {
    let (_service, locks) = start(Kind::Redis, Duration::ZERO).await;
    let pipeline = Pipeline::acquire(&locks, "10m").await;
    assert_eq!(done(&mut pipeline.step(&[], "exit 3")).await.status, Some(3));
    let not_found = ["run", "-n", "--ticket", &pipeline.ticket, "a", "/no/such/command"];
    assert_eq!(done(&mut locks.lockctl(&not_found)).await.status, Some(127));
    let step = pipeline.start_step(&["-n"]).await;
    send(Signal::TERM, pid(&step.lockctl));
    assert_eq!(step.stopped().await.status, Some(143));
    assert_refused(&locks, &["-n"]).await;

    let verbose = done(&mut pipeline.step(&["-n", "-v"], "true")).await;
    assert!(verbose.status == Some(0) && verbose.stderr.contains("detached lock \"a\" after"), "{verbose:?}");
    pipeline.release().await;
}

pub(super) async fn an_interrupted_acquire_leaves_the_queue() {
    let (_service, locks) = start(Kind::Redis, Duration::ZERO).await;
    let pipeline = Pipeline::acquire(&locks, "10m").await;
    let refused = done(&mut locks.lockctl(&["acquire", "--for", "10m", "--wait", "0.2", "a"])).await;
    assert_eq!((refused.status, refused.stdout.as_str()), (Some(75), ""));

    let waiter = locks.lockctl(&["acquire", "--for", "10m", "a"]).spawn().unwrap();
    until(async || locks.inspect("a").await["waiters"] != json!([])).await;
    send(Signal::TERM, pid(&waiter));
    let interrupted = finished(waiter).await;
    assert_eq!((interrupted.status, interrupted.stdout.as_str()), (Some(143), ""));
    assert_eq!(locks.inspect("a").await["waiters"], json!([]));
    pipeline.release().await;
}
