//! lockctl during a failover of Sentinel.
use std::process::Stdio;
use std::time::Duration;

use lock_lab::{SentinelGroup, soon};

use crate::support::{Locks, finished};

/// The primary dies when an extension is about to be due, which leaves the holder the least time.
pub(crate) async fn a_command_survives_a_failover_with_the_ttl_that_doctor_advises() {
    let group = soon(SentinelGroup::start(Duration::from_secs(16), |setup, _| setup)).await.unwrap();
    // Doctor's estimate does not cover an election that fails, so only one sentinel is a candidate.
    for sentinel in [4, 5] {
        group.command(sentinel, "SENTINEL SET main quorum 4").await.unwrap();
    }
    let locks = Locks::at(group.url());
    let (finding, _) = locks.diagnosis("failover").await;
    let ttl = finding["remedy"].as_str().unwrap().split([' ', ',']).nth(6).unwrap();
    let millis = 1000 * ttl.trim_end_matches('s').parse::<i64>().unwrap();
    let mut run = locks.run("a", &["--ttl", ttl], "cat");
    let mut holder = run.stdin(Stdio::piped()).spawn().unwrap();
    // `Child::wait` would close the standard input, and so end the command.
    let input = holder.stdin.take();
    let percent_left = |response: &str| response.trim().trim_start_matches(':').parse().unwrap_or(0) * 100 / millis;
    // An extension is due after at least 90 % of its interval, which is a third of the TTL less 5 s.
    let due = 100 - (millis / 3 - 5000) * 90 / millis;
    // The first extension comes earlier than the others.
    for range in [96..98, 98..101, due - 1..due + 2] {
        soon(group.wait_until(0, "PTTL lock:a", |left| range.contains(&percent_left(left)))).await;
    }
    group.servers()[0].kill().unwrap();
    let primary = soon(group.wait_for_failover(0)).await;
    tokio::select! {
        () = soon(group.wait_until(primary, "PTTL lock:a", |left| percent_left(left) > 90)) => {}
        status = holder.wait() => panic!("the holder ended with {status:?} at a TTL of {ttl}"),
    }
    drop(input);
    assert_eq!(finished(holder).await.status, Some(0));
}
