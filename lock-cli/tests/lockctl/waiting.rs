//! Waiting for a lock that another client holds.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Locks, catches, descendants, done, finished, is_alive, pid, send, until};

#[tokio::test]
async fn a_caller_that_does_not_wait_gets_its_result_immediately() {
    let locks = Locks::new();
    let (_holder, members) = locks.holder("a", &[]).await;
    for options in [&["-n"][..], &["--wait", "100ms"], &["--wait", "0s"]] {
        let done = done(&mut locks.run("a", options, "echo ran")).await;
        assert_eq!((done.status, done.stdout.as_str()), (Some(75), ""), "{done:?}");
        assert!(done.stderr.starts_with("lockctl: lock \"a\" is held by pid "), "{done:?}");
    }
    assert!(members.into_iter().all(is_alive));
    assert_eq!(done(&mut locks.run("b", &["-n"], "exit 5")).await.status, Some(5));
}

#[tokio::test]
async fn the_lock_goes_to_the_next_when_the_command_is_interrupted() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "1h"]).await;
    let waiter = locks.run("a", &["--ttl", "1h"], "echo mine").spawn().unwrap();
    until(|| catches(pid(&waiter), Signal::INT)).await;
    send(Signal::INT, pid(&holder));
    assert_eq!(finished(holder).await.status, Some(130));
    assert!(!members.into_iter().any(is_alive));
    assert_eq!(finished(waiter).await.stdout, "mine\n");
}

#[tokio::test]
async fn a_signal_ends_the_waiting_and_leaves_nothing_behind() {
    let locks = Locks::new();
    let (holder, _) = locks.holder("a", &["--ttl", "1h"]).await;
    for (signal, status) in [(Signal::TERM, 143), (Signal::INT, 130), (Signal::HUP, 129)] {
        let waiter = locks.run("a", &["--ttl", "1h"], "echo ran").spawn().unwrap();
        until(|| !descendants(pid(&waiter)).is_empty()).await;
        let watchdog = descendants(pid(&waiter));
        // The waiter should have sent its request by now. If not, the signal works just as well.
        tokio::time::sleep(Duration::from_millis(300)).await;
        send(signal, pid(&waiter));
        let waiter = finished(waiter).await;
        assert_eq!((waiter.status, waiter.stdout.as_str()), (Some(status), ""), "{waiter:?}");
        assert!(!watchdog.into_iter().any(is_alive));
    }
    send(Signal::TERM, pid(&holder));
    finished(holder).await;
    assert_eq!(locks.inspect("a").await, Value::Null);
    assert_eq!(done(&mut locks.run("a", &["-n"], "exit 5")).await.status, Some(5));
}

#[tokio::test]
async fn a_lock_that_is_held_for_the_command_around_is_refused_at_once() {
    let locks = Locks::new();
    let lockctl = env!("CARGO_BIN_EXE_lockctl");
    for between in ["", &format!("{lockctl} run b -- ")] {
        let inner = format!("{between}{lockctl} run a -- echo ran");
        let outer = done(&mut locks.run("a", &["--ttl", "1h"], &inner)).await;
        assert_eq!((outer.status, outer.stdout.as_str()), (Some(75), ""), "{outer:?}");
        assert!(outer.stderr.contains("an enclosing lockctl run already holds lock \"a\""), "{outer:?}");
    }
    // A process may inherit the owner of a lock that has ended. It may get the next one.
    let late = format!("LOCK_OWNER=$({lockctl} run a -- sh -c 'echo $LOCK_OWNER') {lockctl} run a -- echo ran");
    assert_eq!(done(&mut locks.run("b", &[], &late)).await.stdout, "ran\n");
}

#[tokio::test]
async fn a_waiter_that_never_had_the_lock_is_not_reported_as_its_holder() {
    let locks = Locks::new();
    let (_holder, _) = locks.holder("a", &["--ttl", "1h"]).await;
    let waiter = locks.run("a", &["--ttl", "1h", "-w", "5s"], "true").spawn().unwrap();
    until(|| catches(pid(&waiter), Signal::INT)).await;
    // The waiter should have sent its request by now. If not, it is refused immediately.
    tokio::time::sleep(Duration::from_millis(300)).await;
    fs::set_permissions(locks.path("locks"), Permissions::from_mode(0o777)).unwrap();
    let waiter = finished(waiter).await;
    assert_eq!(waiter.status, Some(77), "{waiter:?}");
    assert!(!waiter.stderr.contains("released"), "{waiter:?}");
}
