//! lockctl on a host with thousands of processes.
use std::process::Stdio;

use tokio::process::Command;

use crate::support::processes::{Stopped, compile, slow_proc};
use crate::support::{Locks, Output, finished, pid};

const STUBBORN: &str = "trap '' TERM; sleep 1000 & echo $$ $!; wait";

pub(crate) async fn a_command_is_dead_before_the_next_holder_beside_6000_processes() {
    let crowd_directory = Locks::new();
    let locks = Locks::new();
    let mut crowd = Command::new(compile(&crowd_directory, include_str!("crowd.c"), &[]).await);
    let mut crowd = crowd.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    assert_eq!(Output::of(&mut crowd).line().await, "ready");
    let without_lists = slow_proc(&locks, 0).await;
    let in_another_session = format!("trap '' TERM; setsid sh -c \"{}\" & wait", STUBBORN.replace('$', "\\$"));
    for (script, preload) in [(STUBBORN, None), (&in_another_session, None), (STUBBORN, Some(&without_lists))] {
        let mut holder = locks.run("a", &["--ttl", "2s"], script);
        let mut holder = holder.envs(preload.map(|library| ("LD_PRELOAD", library))).spawn().unwrap();
        let members = Output::of(&mut holder).pids().await.try_into().unwrap();
        let stopped = Stopped::new(pid(&holder));
        locks.next_runs_alone(members).await;
        drop(stopped);
        assert_eq!(finished(holder).await.status, Some(70));
    }
    drop(crowd.stdin.take());
    assert!(crowd.wait().await.unwrap().success());
}
