//! lockctl on a real Redis: mutual exclusion, data loss, permissions, `doctor` and `lock_delay`.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::internal::{stop_margin, tolerated_outage};
use lock_lab::{Data, Direction, Flow, Relay, Server, USUAL_TTL, redis};
use serde_json::json;

use crate::support::counter::{PROCESSES, ROUNDS, count};
use crate::support::service::{assert_failed, assert_ran, redis_command};
use crate::support::{Locks, TEST_TIMEOUT, done, within};

async fn start() -> Server {
    Server::start(redis).await.unwrap()
}

fn at(address: SocketAddr) -> Locks {
    Locks::at(format!("redis://{address}"))
}

pub(super) async fn processes_that_count_under_a_lock_come_out_right() {
    let server = start().await;
    count(&at(server.address()), "30s", |_| false).await.assert_exclusive(PROCESSES * ROUNDS);
}

pub(super) async fn tokens_rise_over_lost_data() {
    let server = start().await;
    let locks = at(server.address());
    let mut tokens = Vec::new();
    for loss in ["nothing", "FLUSHALL", "restart"] {
        match loss {
            "nothing" => {}
            "restart" => server.restart(Data::Lost).await.unwrap(),
            command => drop(redis_command(&server, command).await),
        }
        let done = done(&mut locks.run("a", &[], "echo $LOCK_TOKEN")).await;
        tokens.push(done.stdout.trim_end().parse::<u64>().unwrap());
    }
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}

pub(super) async fn each_trouble_has_its_status_and_no_output_has_the_password() {
    let server = start().await;
    redis_command(&server, "ACL SETUSER ann on >hunter2 ~* &* +@all").await;
    redis_command(&server, "ACL SETUSER bob on >hunter2 ~* &* +@all -@scripting").await;
    redis_command(&server, "ACL SETUSER default off").await;
    let address = server.address();
    let dead = start().await;
    dead.kill().unwrap();
    for (url, status) in [
        (format!("redis://ann:hunter2@{address}"), 0),
        (format!("redis://ann:hunter2@{}", dead.address()), 69),
        (format!("redis://bob:hunter2@{address}"), 77),
        (format!("redis://ann:hunter2x@{address}"), 77),
        (format!("redis://ann:hunter2@{address},{address}"), 78),
        (format!("redis://ann:hunter2@{address}/x"), 78),
    ] {
        let locks = Locks::at(&url);
        let run = done(&mut locks.run("a", &[], "true")).await;
        assert_eq!(run.status, Some(status), "{url}: {run:?}");
        for done in [run, done(&mut locks.lockctl(&["inspect", "a"])).await, done(&mut locks.lockctl(&["list"])).await]
        {
            assert!(!done.stderr.contains("hunter2") && !done.stdout.contains("hunter2"), "{url}: {done:?}");
        }
    }
}

pub(super) async fn a_denied_release_names_its_cause() {
    let server = start().await;
    redis_command(&server, "ACL SETUSER default -del").await;
    let run = done(&mut Locks::at(format!("redis://{}", server.address())).run("a", &[], "true")).await;
    assert!(run.status == Some(0) && run.stderr.contains("release") && run.stderr.contains("permission"), "{run:?}");
}

pub(super) async fn a_failed_conformance_run_names_a_missing_permission() {
    let server = start().await;
    redis_command(&server, "ACL SETUSER default -publish").await;
    let locks = Locks::at(format!("redis://{}", server.address()));
    let passed = done(&mut locks.lockctl(&["conformance", "a_second_owner_is_refused"])).await;
    assert!(passed.status == Some(0) && !passed.stderr.contains("doctor"), "{passed:?}");
    // The case waits 30 s for its notification.
    let mut suite = locks.lockctl(&["conformance", "a_release_calls_a_waiter"]);
    let failed = within(3 * TEST_TIMEOUT, suite.output()).await.unwrap();
    let names_permission = String::from_utf8_lossy(&failed.stderr).contains("PUBLISH denied");
    assert!(failed.status.code() == Some(101) && names_permission, "{failed:?}");
}

pub(super) async fn the_doctor_says_what_is_wrong_with_a_server_and_what_it_means() {
    let server = start().await;
    let replica = start().await;
    let address = server.address();
    let primary = server.address().to_string().replace(':', " ");
    redis_command(&replica, &format!("REPLICAOF {primary}")).await;
    redis_command(&server, "ACL SETUSER ann on >hunter2 ~* &* +@all -publish").await;
    redis_command(&server, "CONFIG SET maxmemory 100mb").await;
    for (url, check, level, consequence, remedy, status) in [
        (format!("redis://{address}"), "eviction", "good", "", "", 0),
        (
            format!("redis://ann:hunter2@{address}"),
            "notification",
            "warning",
            "a waiter may notice a release only at",
            "publish",
            1,
        ),
        (format!("redis://{}", replica.address()), "role", "refused", "it cannot grant locks", "use a primary", 69),
    ] {
        let (finding, ended) = Locks::at(url).diagnosis(check).await;
        assert_eq!((&finding["level"], ended), (&json!(level), status), "{finding}");
        assert!(finding["consequence"].as_str().unwrap().contains(consequence), "{finding}");
        assert!(finding["remedy"].as_str().unwrap().contains(remedy), "{finding}");
        assert!(!finding.to_string().contains("hunter2"), "{finding}");
    }
    redis_command(&server, "CONFIG SET maxmemory-policy volatile-lru").await;
    for (options, level, status) in [("", "refused", 78), ("?eviction=allowed", "warning", 1)] {
        let (finding, ended) = Locks::at(format!("redis://{address}{options}")).diagnosis("eviction").await;
        assert_eq!((&finding["level"], ended), (&json!(level), status), "{finding}");
        assert_eq!(finding["consequence"], "a held lock may be evicted, which allows two concurrent holders");
        assert!(finding["remedy"].as_str().unwrap().contains("noeviction"), "{finding}");
    }
}

pub(super) async fn fencing_tokens_go_on_rising_when_locks_move_to_another_service_and_back() {
    let server = start().await;
    let elsewhere = Locks::new();
    let redis = format!("redis://{}", server.address());
    let config = elsewhere.path("locks.toml");
    let mut last = 0;
    let mut offset = 0_u64;
    for (url, next) in
        [(redis.as_str(), elsewhere.url()), (elsewhere.url(), redis.as_str()), (redis.as_str(), elsewhere.url())]
    {
        fs::write(&config, format!("url = '{url}'\ntoken_offset = {offset}\n")).unwrap();
        let options = ["--config", config.to_str().unwrap()];
        for name in ["a", "a", "b"] {
            let done = done(&mut elsewhere.run(name, &options, "echo $LOCK_TOKEN")).await;
            let token = done.stdout.trim_end().parse::<u64>().unwrap_or_else(|_| panic!("{done:?}"));
            assert!(token > last || name == "b", "{url}, lock {name}: {token} came after {last}");
            last = last.max(token);
        }
        let done = done(elsewhere.lockctl(&["token-offset", "--to", next]).args(options)).await;
        offset = done.stdout.trim_end().parse().unwrap_or_else(|_| panic!("{done:?}"));
    }
}

pub(super) async fn a_command_always_has_time_for_the_tolerated_outage() {
    let server = Server::start(lock_lab::redis).await.unwrap();
    let url = format!("redis://{}", server.address());
    let mut redis = redis::Client::open(url.as_str()).unwrap().get_multiplexed_async_connection().await.unwrap();
    let _holder = Locks::at(url).holder("a", &[]).await;
    let needed = stop_margin(USUAL_TTL) + tolerated_outage(USUAL_TTL);
    let mut extensions = 0;
    let mut last = USUAL_TTL;
    // The first extension comes earlier than the others.
    while extensions < 2 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let left = Duration::from_millis(redis::cmd("PTTL").arg("lock:a").query_async(&mut redis).await.unwrap());
        assert!(left > needed, "{left:?} left");
        if left > last {
            extensions += 1;
        }
        last = left;
    }
}

pub(super) async fn doctor_notes_a_missing_permission_for_watermarks() {
    let server = start().await;
    // Every key of a lock, but none that continues with a "w" after the tab.
    redis_command(&server, "ACL SETUSER app on >secret +@all &* ~lock:? ~lock:?[^w]*").await;
    let locks = Locks::at(format!("redis://app:secret@{}", server.address()));
    assert_eq!(done(&mut locks.run("a", &[], "true")).await.status, Some(0));
    let (finding, _) = locks.diagnosis("watermarks").await;
    assert_eq!(finding["level"], "note");
    assert!(finding["found"].as_str().unwrap().starts_with("this client cannot raise a watermark"), "{finding}");
}

pub(super) async fn a_lock_delay_fails_a_job_that_cannot_wait_and_delays_one_that_can() {
    let server = start().await;
    let with_delay = |delay| Locks::at(format!("redis://{}?lock_delay={delay}", server.address()));
    let locks = with_delay("10m");
    for options in [&["-n"][..], &["-n", "--once-per", "1d"], &["--wait", "1s", "--once-per", "366d"]] {
        let refused = done(&mut locks.run("a", options, "echo ran")).await;
        assert_failed(&refused, 69, "because the server may have lost locks");
    }
    let (finding, status) = locks.diagnosis("lock_delay").await;
    assert_eq!((&finding["level"], status), (&json!("warning"), 1), "{finding}");

    redis_command(&server, "FLUSHALL").await;
    let locks = with_delay("3s");
    let waited = done(&mut locks.run("a", &["--permits", "2"], "echo ran")).await;
    assert_ran(&waited);
    assert!(waited.stderr.contains("lock_delay blocks new grants for 3s"), "{waited:?}");
    assert_ran(&done(&mut locks.run("a", &["--once-per", "366d"], "echo ran")).await);
    let (finding, status) = locks.diagnosis("lock_delay").await;
    assert_eq!((&finding["level"], status), (&json!("good"), 0), "{finding}");
    let without = done(&mut at(server.address()).lockctl(&["doctor"])).await;
    assert!(without.status == Some(1) && without.stdout.contains(r#"delete the key "lock:\tdelay""#), "{without:?}");
}

pub(super) async fn doctor_does_not_start_the_lock_delay_of_a_spare() {
    let server = start().await;
    let locks = Locks::at(format!("redis://{}?lock_delay=200ms", server.address()));
    let doctor = done(&mut locks.lockctl(&["doctor"])).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_failed(&done(&mut locks.run("a", &["-n"], "echo ran")).await, 69, "lock_delay blocks new grants");
    assert!(doctor.stdout.contains("from the next acquire") && doctor.stdout.contains("a spare"), "{doctor:?}");
}

pub(super) async fn clients_with_different_lock_delays_are_warned() {
    const WARNING: &str = "other clients have used a lock_delay of";
    let server = start().await;
    let [long, short] = ["100m", "10m"].map(|it| Locks::at(format!("redis://{}?lock_delay={it}", server.address())));
    let run = async |locks: &Locks| done(&mut locks.run("a", &["-n"], "true")).await.stderr;
    let doctor = async |locks: &Locks| done(&mut locks.lockctl(&["doctor"])).await.stdout;
    run(&long).await;
    assert!(doctor(&short).await.contains(&format!("{WARNING} 6000s")));
    assert!(!doctor(&long).await.contains(WARNING), "a check does not count as a client");
    assert!(run(&short).await.contains(&format!("{WARNING} 6000s")));
    assert!(run(&long).await.contains(&format!("{WARNING} 600s")));

    redis_command(&server, r#"DEL "lock:\tdelay values""#).await;
    assert!(!run(&short).await.contains(WARNING));
    assert!(doctor(&long).await.contains(WARNING));
}

pub(super) async fn a_job_is_skipped_if_its_period_ends_while_it_connects() {
    let server = start().await;
    let relay = Relay::to(server.address()).await.unwrap();
    // Four round trips outlast the period, with its tolerance.
    relay.set(Direction::ToServer, Flow::Delay(Duration::from_millis(400)));
    let locks = at(relay.address());
    let skipped = done(&mut locks.run("a", &["--once-per", "1s", "-E", "9"], "echo ran")).await;
    assert_eq!((skipped.status, &*skipped.stdout), (Some(9), ""), "{skipped:?}");
}
