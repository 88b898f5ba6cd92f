//! `run --permits`, `run --also` and `inspect --follow`.
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::support::{Locks, Output, done, finished, is_alive, pid, send, until};

#[tokio::test]
async fn each_permit_has_its_own_slot_and_a_full_semaphore_is_contention() {
    let locks = Locks::new();
    let mut holders = Vec::new();
    for _ in 0..2 {
        let script = "echo $LOCK_NAME $LOCK_SLOT $LOCK_TOKEN; exec sleep 1000";
        let mut holder = locks.run("gpu", &["--permits", "2"], script).spawn().unwrap();
        holders.push((Output::of(&mut holder).line().await, holder));
    }
    holders.sort_by(|(line, _), (other_line, _)| line.cmp(other_line));
    for (slot, (line, _)) in holders.iter().enumerate() {
        assert_eq!(*line, format!("gpu {slot} {}", locks.inspect(&format!("gpu/permit/{slot}")).await["token"]));
    }
    for wait in ["-n", "-w0.1"] {
        let refused = done(&mut locks.run("gpu", &["--permits", "2", wait], "true")).await;
        assert_eq!(
            (refused.status, &*refused.stderr),
            (Some(75), "lockctl: semaphore \"gpu\" has no free permit (of 2)\n")
        );
    }
    let waiter = locks.run("gpu", &["--permits", "2"], "echo $LOCK_SLOT").spawn().unwrap();
    let (_, holder_of_slot_1) = &holders[1];
    send(Signal::KILL, pid(holder_of_slot_1));
    assert_eq!(finished(waiter).await.stdout, "1\n");
}

#[tokio::test]
async fn only_the_end_of_a_wait_overtakes_a_stalled_waiter() {
    let locks = Locks::new();
    let _gate = locks.holder("gpu/gate", &[]).await;
    let mut waiter = locks.run("gpu", &["--permits", "1"], "true").spawn().unwrap();
    // Longer than the delay before the notice about waiting.
    assert!(timeout(Duration::from_secs(3), waiter.wait()).await.is_err());
    let run = done(&mut locks.run("gpu", &["--permits", "1", "-w", "0.001"], "echo $LOCK_SLOT")).await;
    assert_eq!((run.status, &*run.stdout), (Some(0), "0\n"), "{run:?}");
}

#[tokio::test]
async fn also_holds_all_locks_and_passes_their_tokens_in_the_given_order() {
    let locks = Locks::new();
    for name in ["c", "c", "b"] {
        done(&mut locks.run(name, &[], "true")).await;
    }
    let script = "echo $LOCK_NAME $LOCK_TOKEN, $LOCK_TOKENS; exec sleep 1000";
    let mut holder = locks.run("b", &["--also", "c", "--also", "a", "--also", "b"], script).spawn().unwrap();
    let line = Output::of(&mut holder).line().await;
    let held = locks.json(&["list", "--json"]).await;
    let [a, b, c] = [0, 1, 2].map(|index| &held[index]["token"]);
    assert!(a != b && b != c, "{held}");
    assert_eq!(line, format!("b {b}, {b} {c} {a} {b}"));
}

#[tokio::test]
async fn a_refused_set_names_the_held_lock_and_keeps_none() {
    let locks = Locks::new();
    let _holder = locks.holder("b", &[]).await;
    for wait in ["-n", "-w0.1"] {
        let refused = done(&mut locks.run("a", &["--also", "b", wait], "echo ran")).await;
        assert_eq!((refused.status, &*refused.stdout), (Some(75), ""));
        assert!(refused.stderr.starts_with("lockctl: lock \"b\" is held by pid"), "{refused:?}");
        assert_eq!(locks.inspect("a").await, Value::Null);
    }
    assert_eq!(done(&mut locks.run("a", &["--also", ""], "true")).await.status, Some(64));
}

#[tokio::test]
async fn the_loss_of_any_lock_or_of_the_permit_kills_the_command() {
    for (option, lost) in [("--also=b", "a"), ("--also=b", "b"), ("--permits=1", "a/permit/0")] {
        let locks = Locks::new();
        let (holder, members) = locks.holder("a", &[option]).await;
        done(&mut locks.lockctl(&["release", "--force", lost])).await;
        let ended = finished(holder).await;
        assert_eq!(ended.status, Some(70));
        assert!(ended.stderr.starts_with(&format!("lockctl: lock {lost:?} was lost")), "{ended:?}");
        until(|| !members.into_iter().any(is_alive)).await;
        assert_eq!(locks.json(&["list", "--json"]).await, json!([]));
    }
}

#[tokio::test]
async fn a_set_is_extended_beyond_its_ttl() {
    let run = done(&mut Locks::new().run("a", &["--also", "b", "--ttl", "3s"], "sleep 4")).await;
    assert_eq!((run.status, &*run.stderr), (Some(0), ""));
}

#[tokio::test]
async fn a_nested_run_fails_only_if_it_would_deadlock() {
    let locks = Locks::new();
    for (outer, inner, status) in [
        ("--also=b", "b", 75),
        ("--also=b", "c --also a", 75),
        ("--also=b", "c", 0),
        ("--permits=1", "a --permits 1", 75),
        ("--permits=2", "a --permits 2", 0),
    ] {
        let script = format!("{} run {inner} true", env!("CARGO_BIN_EXE_lockctl"));
        let run = done(&mut locks.run("a", &[outer], &script)).await;
        assert_eq!((run.status, run.stderr.contains("would deadlock")), (Some(status), status == 75), "{run:?}");
    }
}

#[tokio::test]
async fn follow_prints_each_change_and_ends_with_its_reader() {
    let locks = Locks::new();
    let mut text = locks.lockctl(&["inspect", "--follow", "a"]).spawn().unwrap();
    let mut json = locks.lockctl(&["inspect", "--follow", "--json", "a"]).spawn().unwrap();
    let mut lines = Output::of(&mut text);
    let mut objects = Output::of(&mut json);
    let mut object = async || serde_json::from_str::<Value>(&objects.line().await).unwrap();
    let free = json!({ "state": "free", "holder": null, "error": null });
    assert_eq!((&*lines.line().await, &object().await), ("\"a\" is free", &free));

    let (holder, _) = locks.holder("a", &["--label", "first"]).await;
    assert!(lines.line().await.starts_with("\"a\" is held by pid"));
    let held = object().await;
    assert_eq!([&held["state"], &held["holder"]["label"]], ["held", "first"]);
    send(Signal::KILL, pid(&holder));
    assert_eq!((&*lines.line().await, &object().await), ("\"a\" is free", &free));

    drop(lines);
    assert_eq!(finished(text).await.status, Some(0));
    assert_eq!(done(&mut locks.lockctl(&["inspect", "--follow", ""])).await.status, Some(64));
}
