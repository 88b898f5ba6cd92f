//! What lockctl does with a takeover delay.
use futures_util::future::join_all;
use lock_matrix::{Deployment, Kind};
use rustix::process::Signal;
use serde_json::json;

use crate::support::service::redis_command;
use crate::support::shell::Shell;
use crate::support::{Locks, WITHOUT_NAMESPACE, done, pid, send};

const DELAY: [&str; 2] = ["--takeover-delay", "3s"];

pub(super) async fn every_kind_of_job_runs_after_a_crash(kind: Kind) {
    let service = Deployment::start(kind).await;
    let locks = Locks::at(service.url());
    join_all([
        runs_after_a_crash(&locks, "never", &[], &["-n"]),
        runs_after_a_crash(&locks, "briefly", &[], &["-w", "0.1"]),
        runs_after_a_crash(&locks, "periodic", &[], &["-n", "--once-per", "366d"]),
        runs_after_a_crash(&locks, "gpu", &["--permits", "1"], &["-n"]),
        runs_after_a_crash(&locks, "set", &["--also", "second"], &["-n"]),
    ])
    .await;
}

/// `target` selects the lock of both jobs, and `options` are those of the second.
async fn runs_after_a_crash(locks: &Locks, name: &str, target: &[&str], options: &[&str]) {
    let target = [&DELAY, target].concat();
    let lock = if target.contains(&"--permits") { format!("{name}/permit/0") } else { name.to_owned() };
    let (holder, _) = locks.holder(name, &target).await;
    send(Signal::KILL, pid(&holder));
    let mut held = vec![lock.as_str()];
    if target.contains(&"second") {
        held.push("second");
    }
    for lock in held {
        // Without the delay, this waits only for the grant to expire, and leaves the mark alone.
        assert_eq!(done(&mut locks.run(lock, &[], "true")).await.status, Some(0));
    }
    let shown = done(&mut locks.lockctl(&["inspect", &lock])).await.stdout;
    assert!(shown.contains("takeover_delay 3s; its last holder did not release it"), "{shown}");

    let takeover = done(&mut locks.run(name, &[&target, options].concat(), "echo ran")).await;
    assert_eq!((takeover.status, takeover.stdout.as_str()), (Some(0), "ran\n"), "{takeover:?}");
    let reason = format!("the previous holder of lock {lock:?} did not release it; waiting ");
    assert!(takeover.stderr.contains(&reason), "{takeover:?}");

    let next = done(&mut locks.run(name, &[&target[..], &["-n"]].concat(), "true")).await;
    assert_eq!((next.status, next.stderr.as_str()), (Some(0), ""));
}

pub(super) async fn the_delay_reaches_nested_runs_and_other_urls() {
    let shell = Shell::new();
    shell.write("c.toml", "url = 'redis://127.0.0.1:1'\ntakeover_delay = '2s'\nrequire = 'exclusion:clock-jump'");
    let run = "lockctl run --url $LOCAL --config c.toml";
    for (script, name, part) in [
        (format!("{run} a -- lockctl run b true"), "b", "takeover_delay 2s, which all its clients need"),
        (format!("{run} a -- lockctl run --url $LOCAL c true"), "c", "takeover_delay 2s"),
        (format!("{run} a -- lockctl run --takeover-delay 0 -s c true"), "c", "is free"),
        (format!("{run} --takeover-delay 1m d true"), "d", "takeover_delay 1m"),
        (format!("{run} e true"), "e", "takeover_delay 2s"),
    ] {
        shell.expect(&format!("{script} && lockctl inspect --url $LOCAL {name}"), "", 0, part).await;
    }
    shell.expect("lockctl reset --url $LOCAL @takeover:e", "", 0, "was deleted").await;
    let free = format!("\"e\" is free\n{WITHOUT_NAMESPACE}; `lockctl list @ns:` shows the others\n");
    assert_eq!(shell.run("lockctl inspect --url $LOCAL e", "").await, (0, free));
}

pub(super) async fn mistakes_are_explained() {
    let shell = Shell::new();
    shell.write("c.toml", "url = 'redis://127.0.0.1:1'\nrequire = 'exclusion:clock-jump'");
    for (options, status, part) in [
        ("--url $LOCAL --takeover-delay 2s --ttl 3s", 78, "a longer TTL needs a longer takeover_delay"),
        ("--url $LOCAL --takeover-delay 2s -s", 64, "shared locks are not supported with takeover_delay"),
        ("--url etcd://127.0.0.1:1 --takeover-delay 1s", 78, "invalid takeover_delay 1s: expected 2s to 24h"),
        ("--config c.toml", 78, "two concurrent holders unless takeover_delay is set"),
    ] {
        shell.expect(&format!("lockctl run {options} a true"), "", status, part).await;
    }
    shell.expect("lockctl run --url $LOCAL --once-per 1h @takeover:a true", "", 64, "takeover marks").await;
}

pub(super) async fn doctor_needs_the_permission_for_marks() {
    let service = Deployment::start(Kind::Redis).await;
    // All keys except "lock:<TAB>watermark NAME".
    redis_command(&service.servers()[0], "ACL SETUSER app on >secret &* +@all ~lock:?[^w]* ~lock:?wr* ~lock:").await;
    let url = service.url().replace("//", "//app:secret@");
    let shell = Shell::new();
    shell.write("c.json", json!({ "url": url, "takeover_delay": "2s" }).to_string());
    shell.expect("lockctl doctor --config c.json", "", 77, "takeover_delay needs watermarks").await;
    shell.expect("lockctl run --config c.json job true", "", 77, "the takeover mark of lock \"job\"").await;
    shell.expect(r#"lockctl run -n --url "$1" job true"#, &url, 0, "").await;
}

pub(super) async fn a_migration_keeps_an_open_mark(kind: Kind) {
    let (old, new) = tokio::join!(Deployment::start(Kind::Redis), Deployment::start(kind));
    let locks = Locks::at(old.url());
    let (holder, _) = locks.holder("job", &DELAY).await;
    send(Signal::KILL, pid(&holder));
    let shell = Shell::new();
    shell.write("both.json", json!({ "url": old.url(), "migrate_to": new.url(), "takeover_delay": "3s" }).to_string());
    shell.expect(r#"lockctl run --url "$1" job true"#, &old.url(), 0, "").await;
    shell.expect("lockctl migrate switch --config both.json > new.toml", "", 0, "").await;
    shell.expect("lockctl run -n --config new.toml job true", "", 0, "did not release it").await;
    assert_eq!(shell.run("lockctl run -n --config new.toml job true", "").await, (0, String::new()));
    // The old service's copy is still open, and looks like that of a holder that has only the old URL.
    shell.expect("lockctl run -n --config both.json job true", "", 0, "did not release it").await;
    assert_eq!(shell.run("lockctl run -n --config both.json job true", "").await, (0, String::new()));
}

pub(super) async fn a_migration_finds_an_open_mark_below_a_closed_one(kind: Kind) {
    let (old, new) = tokio::join!(Deployment::start(Kind::Redis), Deployment::start(kind));
    assert_eq!(done(&mut Locks::at(new.url()).run("job", &DELAY, "true")).await.status, Some(0));
    let (holder, _) = Locks::at(old.url()).holder("job", &DELAY).await;
    send(Signal::KILL, pid(&holder));
    let shell = Shell::new();
    shell.write("both.json", json!({ "url": old.url(), "migrate_to": new.url(), "takeover_delay": "3s" }).to_string());
    shell.expect("lockctl run --config both.json job true", "", 0, "did not release it").await;
    shell.expect("lockctl inspect --config both.json job | grep -c 'did not release'", "", 1, "0").await;
}

/// Redis has no monotonic clock, so a clock step ends a lock delay early, while the marks are lost with the locks.
pub(super) async fn the_conditions_on_clocks_are_stated() {
    const LOCK_DELAY: &str = "no server's clock is set forward during a lock delay";
    const FAILOVER: &str = "the servers' clocks agree";
    let service = Deployment::start(Kind::Redis).await;
    let locks = Locks::new();
    for (require, setup, expected) in [
        ("exclusion:restart,exclusion:clock-jump", "redis with lock_delay + takeover_delay", Some(LOCK_DELAY)),
        ("exclusion:data-loss,exclusion:clock-jump", "redis with lock_delay + takeover_delay", Some(LOCK_DELAY)),
        ("exclusion:restart,exclusion:data-loss", "redis with lock_delay", Some(LOCK_DELAY)),
        ("exclusion:restart,exclusion:clock-jump", "postgres + takeover_delay", None),
        ("exclusion:failover", "redis with Sentinel and replicas", Some(FAILOVER)),
        ("exclusion:failover", "postgres", Some(FAILOVER)),
        ("exclusion:failover", "kubernetes", Some(FAILOVER)),
        ("exclusion:failover", "etcd", None),
        ("exclusion:failover,exclusion:clock-jump", "postgres + takeover_delay", None),
    ] {
        let setups = locks.json(&["backends", "--json", "--require", require]).await;
        let listed = setups.as_array().unwrap().iter().find(|it| it["setup"] == setup).unwrap();
        let conditions = listed["conditions"].as_array().unwrap().iter().map(|it| it.as_str().unwrap());
        let on_clocks = Vec::from_iter(conditions.filter(|condition| condition.contains("clock")));
        assert_eq!(on_clocks, Vec::from_iter(expected), "{require}: {setup}");
    }

    let shell = Shell::new();
    let delayed = service.url_with("lock_delay=1s");
    for (config, expected) in [
        (
            json!({ "url": delayed, "takeover_delay": 1, "require": "exclusion:restart,exclusion:clock-jump" }),
            LOCK_DELAY,
        ),
        (json!({ "url": delayed, "takeover_delay": 1 }), LOCK_DELAY),
        (json!({ "url": service.url_with("replicas=1"), "require": "exclusion:failover" }), FAILOVER),
    ] {
        shell.write("c.json", config.to_string());
        let (_, report) = shell.run("lockctl doctor --config c.json", "").await;
        assert!(report.lines().any(|line| line.starts_with("note") && line.contains(expected)), "{report}");
    }
}

pub(super) async fn a_force_release_warns_only_of_a_holder_without_the_delay(kind: Kind) {
    let service = Deployment::start(kind).await;
    let locks = Locks::at(service.url());
    for (name, options) in [("plain", &[][..]), ("delayed", &DELAY)] {
        let _holder = locks.holder(name, options).await;
        let released = done(&mut locks.lockctl(&["release", "--force", name])).await;
        assert_eq!(released.stderr.contains("concurrently"), options.is_empty(), "{released:?}");
    }
}
