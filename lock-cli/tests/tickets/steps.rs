//! The steps of a pipeline never overlap, neither with each other nor with another holder.
use std::fs;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::Clock;
use lock_matrix::{Deployment, Kind};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::pipeline::{Pipeline, start};
use crate::support::service::{assert_failed, connect_to};
use crate::support::shell::Shell;
use crate::support::{Locks, assert_refused, done, finished, is_alive, pid, send};

/// Returns a script that fails if the process `other` is alive. A zombie is dead.
fn unless_alive(other: impl std::fmt::Display) -> String {
    format!("! grep -sqv ') [ZX] ' /proc/{other}/stat")
}

pub(super) async fn three_steps_outlast_the_gap(kind: Kind, round_trip: Duration) {
    let (_service, locks) = start(kind, round_trip).await;
    let pipeline = Pipeline::acquire(&locks, "8s").await;
    let rival = locks.run("a", &[], "echo rival >>log").current_dir(locks.path("")).spawn().unwrap();
    for number in 1..=3 {
        pipeline.run_step(&format!("sleep 3; echo {number} >>log")).await;
    }
    assert_eq!(done(&mut pipeline.release_command()).await.status, Some(0));
    assert_eq!(finished(rival).await.status, Some(0));
    assert_eq!(fs::read_to_string(locks.path("log")).unwrap(), "1\n2\n3\nrival\n");
}

pub(super) async fn steps_that_start_together_run_in_turn(kind: Kind, round_trip: Duration) {
    let (_service, locks) = start(kind, round_trip).await;
    let pipeline = Pipeline::acquire(&locks, "1m").await;
    let shown = locks.inspect("a").await;
    assert_eq!((&shown["detached"], &shown["token"]), (&json!({ "bearer": null }), &json!(pipeline.token)));
    assert!((45_000..=75_000).contains(&shown["remaining_ms"].as_u64().unwrap()), "{shown}");
    assert_refused(&locks, &["-n"]).await;
    let listed = locks.json(&["list", "--json"]).await;
    assert_eq!(Vec::from_iter(listed.as_array().unwrap().iter().map(|lock| &lock["name"])), ["a"]);

    join_all([(); 3].map(|()| pipeline.run_step("mkdir busy && sleep 0.5 && rmdir busy"))).await;
    pipeline.release().await;
    assert_eq!(locks.json(&["list", "@", "--json"]).await, json!([]));
}

pub(super) async fn a_killed_or_paused_step_ends_before_the_next_one(kind: Kind, round_trip: Duration) {
    let (_service, locks) = start(kind, round_trip).await;
    let pipeline = Pipeline::acquire(&locks, "1m").await;
    let killed = pipeline.start_step(&["--ttl", "5s"]).await;
    send(Signal::KILL, pid(&killed.lockctl));
    pipeline.run_step(&unless_alive(killed.command)).await;

    let paused = pipeline.start_step(&["--ttl", "5s"]).await;
    send(Signal::STOP, pid(&paused.lockctl));
    let next = pipeline.start_step(&[]).await;
    assert!(!is_alive(paused.command));
    send(Signal::CONT, pid(&paused.lockctl));
    assert_eq!(paused.stopped().await.status, Some(70));
    assert_refused(&locks, &["-n"]).await;
    next.finish().await;
    pipeline.release().await;
}

pub(super) async fn a_release_waits_for_a_running_step(kind: Kind, round_trip: Duration) {
    let (_service, locks) = start(kind, round_trip).await;
    let pipeline = Pipeline::acquire(&locks, "1m").await;
    let step = pipeline.start_step(&[]).await;
    let mut release = pipeline.release_command().spawn().unwrap();
    let rival = locks.run("a", &[], &unless_alive(step.command)).spawn().unwrap();

    let in_use = format!("is held by pid {} ", pid(&step.lockctl));
    assert_failed(&done(pipeline.release_command().args(["--wait", "2s"])).await, 75, &in_use);
    assert_failed(&done(&mut pipeline.step(&["-n"], "true")).await, 75, "another step with this ticket");
    let shown = done(&mut locks.lockctl(&["inspect", "a"])).await.stdout;
    let bearer = format!("\"a\" is detached; its ticket is in use by pid {} ", pid(&step.lockctl));
    assert!(shown.contains(&bearer) && shown.contains("expires in "), "{shown}");
    assert!(release.try_wait().unwrap().is_none());

    step.finish().await;
    assert_eq!(finished(release).await.status, Some(0));
    assert_eq!(finished(rival).await.status, Some(0));
}

pub(super) async fn a_force_release_stops_a_running_step(kind: Kind, round_trip: Duration) {
    let (_service, locks) = start(kind, round_trip).await;
    let pipeline = Pipeline::acquire(&locks, "1m").await;
    let step = pipeline.start_step(&["--ttl", "9s"]).await;
    let command = step.command;
    assert_eq!(locks.json(&["release", "--force", "--json", "a"]).await["released"], true);
    assert_failed(&step.stopped().await, 70, "force-released");
    assert!(!is_alive(command));

    let next = Pipeline::acquire(&locks, "1m").await;
    assert_failed(&done(&mut pipeline.step(&[], "touch ran")).await, 70, "the ticket is not valid");
    assert_failed(&done(&mut pipeline.release_command()).await, 70, "the ticket is not valid");
    assert!(!locks.path("ran").exists());
    next.release().await;
}

pub(super) async fn a_killed_pipeline_blocks_others_only_for_the_gap(kind: Kind, round_trip: Duration) {
    const GAP: Duration = Duration::from_secs(8);
    let (service, locks) = start(kind, round_trip).await;
    let client = connect_to(&service, json!({})).await;
    let pipeline = Pipeline::acquire(&locks, "8s").await;
    let step = pipeline.start_step(&[]).await;
    send(Signal::KILL, pid(&step.lockctl));
    // A request of the step may still be in flight.
    let expiry = Clock::system().now() + client.capabilities().longest_life(GAP) + Duration::from_secs(1);
    assert!(client.lock("a").try_acquire().await.unwrap().is_none());
    Clock::system().sleep_until(expiry).await;
    assert_eq!(client.list("@ticket:").await.unwrap(), []);
    assert!(client.lock("a").try_acquire().await.unwrap().is_some());
    assert_failed(&done(&mut pipeline.step(&[], "true")).await, 70, "the ticket is not valid");
}

pub(super) async fn many_pipelines_work_with_default_settings(kind: Kind) {
    let (service, _) = start(kind, Duration::from_millis(70)).await;
    let [api, worker] = [connect_to(&service, json!({})).await, connect_to(&service, json!({})).await];
    let pipeline = async |number: usize| {
        sleep(Duration::from_millis(50) * number as u32).await;
        let name = format!("order/{number}");
        let guard = api.lock(&name).await.unwrap();
        let ticket = guard.detach(Duration::from_secs(60)).await.unwrap();
        let resumed = worker.lock(&name).resume(&ticket).await.unwrap();
        // This outlasts the lease, which is therefore extended.
        sleep(resumed.ttl() + Duration::from_secs(5)).await;
        assert_eq!(resumed.token(), guard.token());
        resumed.finish().await.unwrap();
    };
    join_all((0..100).map(pipeline)).await;
    assert_eq!(api.list("").await.unwrap(), []);
}

pub(super) async fn a_ticket_works_with_a_namespace_and_an_offset(kind: Kind) {
    let service = Deployment::start(kind).await;
    let shell = Shell::new();
    shell.write("c.json", json!({ "url": service.url(), "namespace": "team", "token_offset": 1000 }).to_string());
    let script = r#"
        set -e; export LOCK_CONFIG=c.json
        ticket=$(lockctl acquire --for 1m --label release-7 a)
        lockctl inspect --json a >shown
        lockctl run --ticket "$ticket" a -- sh -c 'echo $LOCK_TOKEN >token'
        env -u LOCK_CONFIG lockctl run --url "$1" --ticket "$ticket" a true || [ $? = 70 ]
        lockctl release --json --ticket "$ticket" a"#;
    shell.expect(script, &service.url(), 0, "\"released\": true").await;
    let read = |file| serde_json::from_slice::<Value>(&fs::read(shell.directory().join(file)).unwrap()).unwrap();
    let shown = read("shown");
    assert_eq!((&shown["token"], &shown["label"]), (&read("token"), &json!("release-7")));
    assert!(shown["detached"].is_object(), "{shown}");
    assert_eq!(Locks::at(service.url()).json(&["list", "--json"]).await, json!([]));
}
