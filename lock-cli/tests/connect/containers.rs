//! File locks and lockctl in the namespaces that containers have.
use std::process::Stdio;
use std::{env, fs};

use lock_core::Clock;
use rustix::process::Signal;
use tokio::process::{Child, Command};

use crate::support::service::{assert_failed, assert_ran};
use crate::support::version::Version::{self, Current};
use crate::support::{Locks, Output, descendants, done, finished, pid, send, until};

/// Returns whether this user can create the namespaces. In CI, the tests run regardless.
pub(crate) fn are_permitted() -> bool {
    let probe = std::process::Command::new("unshare").args(["-rTupf", "--mount-proc", "true"]).output();
    let is_permitted = probe.is_ok_and(|probe| probe.status.success()) || env::var_os("CI").is_some();
    if !is_permitted {
        eprintln!("skipped the container tests: this user cannot create namespaces");
    }
    is_permitted
}

/// Returns a `lockctl ARGS` in new `namespaces`, after the shell commands in `first`.
fn container(locks: &Locks, version: Version, namespaces: &str, first: &str, args: &[&str]) -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-root-user", "--fork", "--kill-child"]).args(namespaces.split_whitespace());
    unshare.args(["sh", "-ec", &format!(r#"{first}; exec "$0" "$@""#)]).arg(version.binary()).args(args);
    unshare.env("LOCK_URL", locks.url()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    unshare.kill_on_drop(true);
    unshare
}

/// Starts a holder of lock "a", which ends when its standard input is closed.
async fn hold(locks: &Locks, version: Version, namespaces: &str, first: &str) -> Child {
    let args = ["run", "--ttl", "3s", "a", "sh", "-c", "echo held; exec cat"];
    let mut holder = container(locks, version, namespaces, first, &args).spawn().unwrap();
    Output::of(&mut holder).line().await;
    holder
}

/// The offsets of a holder and a waiter.
const TIME_NAMESPACES: [(&str, &str); 4] = [
    ("--time", "--time"),
    ("--time --boottime 5000", "--time --boottime 5000"),
    ("--time --boottime 5000", ""),
    ("", "--time --boottime 5000"),
];

pub(crate) async fn time_namespaces_wait_for_each_other(holder: Version) {
    for (theirs, ours) in TIME_NAMESPACES {
        let locks = Locks::new();
        let mut holder = hold(&locks, holder, theirs, ":").await;
        let waiter = |wait| container(&locks, Current, ours, ":", &["run", "-w", wait, "a", "echo", "ran"]);
        let waiting = waiter("1h").spawn().unwrap();
        assert_failed(&done(&mut waiter("0.3")).await, 75, "is held by");
        drop(holder.stdin.take());
        assert_eq!(finished(holder).await.status, Some(0));
        assert_ran(&finished(waiting).await);
    }
}

pub(crate) async fn a_paused_holder_expires_on_time_in_any_time_namespace() {
    let locks = TIME_NAMESPACES.map(|_| Locks::new());
    let mut pairs = Vec::new();
    for (locks, (theirs, ours)) in locks.iter().zip(TIME_NAMESPACES) {
        let holder = hold(locks, Current, theirs, ":").await;
        send(Signal::STOP, descendants(pid(&holder))[0]);
        pairs.push((holder, container(locks, Current, ours, ":", &["run", "a", "echo", "ran"]).spawn().unwrap()));
    }
    for (_holder, waiter) in pairs {
        assert_ran(&finished(waiter).await);
    }
}

pub(crate) async fn readers_share_a_lock_across_time_namespaces() {
    let locks = Locks::new();
    let namespaces = ["--time --boottime 5000", "", "--time --boottime 9000"];
    let mut readers = Vec::new();
    for namespace in namespaces {
        let args = ["run", "-s", "--ttl", "3s", "a", "sh", "-c", "echo held; exec cat"];
        let mut reader = container(&locks, Current, namespace, ":", &args).spawn().unwrap();
        Output::of(&mut reader).line().await;
        readers.push(reader);
    }
    // Each reader extends its lease meanwhile.
    for namespace in &namespaces[..2] {
        let mut writer = container(&locks, Current, namespace, ":", &["run", "-w", "1.8", "a", "echo", "ran"]);
        assert_failed(&done(&mut writer).await, 75, "is held");
    }
    let paused = readers.remove(0);
    send(Signal::STOP, descendants(pid(&paused))[0]);
    for mut reader in readers {
        drop(reader.stdin.take());
        assert_eq!(finished(reader).await.status, Some(0));
    }
    assert_ran(&done(&mut locks.run("a", &[], "echo ran")).await);
}

pub(crate) async fn a_sweep_spares_fresh_files_of_other_time_namespaces() {
    let locks = Locks::new();
    assert_ran(&done(&mut locks.run("first", &[], "echo ran")).await);
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let now = Clock::system().now().since_boot().as_secs();
    let files = [(now, ""), (now + 9000, ".offset9000000000000"), (now, ".offset9000000000000")]
        .map(|(seconds, suffix)| locks.path(&format!("locks/.tmp/{}.{seconds}.0{suffix}", boot.trim())));
    files.iter().for_each(|file| fs::write(file, "").unwrap());
    // The release of a lock's first token starts a sweep.
    let mut sweeper = container(&locks, Current, "--time --boottime 100000", ":", &["run", "a", "echo", "ran"]);
    assert_ran(&done(&mut sweeper).await);
    assert_eq!(files.map(|file| file.exists()), [true, true, false]);
}

pub(crate) async fn a_release_reads_the_record_of_a_time_namespace(version: Version) {
    let locks = Locks::new();
    let mut holder = hold(&locks, Current, "--time --boottime 5000", ":").await;
    let old = || container(&locks, version, "", ":", &["run", "-n", "a", "echo", "ran"]);
    assert_failed(&done(&mut old()).await, 77, "is held in another time namespace");
    drop(holder.stdin.take());
    finished(holder).await;
    assert_ran(&done(&mut old()).await);
}

pub(crate) async fn a_reboot_frees_the_lock_of_a_renamed_container() {
    const NAMESPACES: &str = "--uts --pid --mount-proc";
    let locks = Locks::new();
    fs::write(locks.path("boot"), "00000000-0000-0000-0000-000000000000\n").unwrap();
    let named = |name: &str| {
        let no_machine_id = "[ ! -e /etc/machine-id ] || mount --bind /dev/null /etc/machine-id";
        format!("echo {name} >/proc/sys/kernel/hostname; {no_machine_id}")
    };
    let earlier_boot = format!("mount --bind '{}' /proc/sys/kernel/random/boot_id", locks.path("boot").display());
    let holder = hold(&locks, Current, NAMESPACES, &format!("{}; {earlier_boot}", named("old"))).await;
    let next = || container(&locks, Current, NAMESPACES, &named("new"), &["run", "-n", "a", "echo", "ran"]);
    // A live holder with a faked boot id keeps its lock.
    assert_failed(&done(&mut next()).await, 75, "is held by");
    send(Signal::KILL, descendants(pid(&holder))[0]);
    finished(holder).await;
    assert_ran(&done(&mut next()).await);
}

pub(crate) async fn process_1_reaps_orphans() {
    let locks = Locks::new();
    let mut holder = hold(&locks, Current, "--pid --mount-proc", ":").await;
    let init = descendants(pid(&holder))[0];
    let processes = descendants(init).len();
    for _ in 0..3 {
        let mut probe = Command::new("nsenter");
        probe.args(["--target", &init.to_string(), "--user", "--preserve-credentials", "--pid"]);
        assert!(probe.args(["sh", "-c", "sleep 0.1 &"]).status().await.unwrap().success());
    }
    until(|| descendants(init).len() == processes).await;
    drop(holder.stdin.take());
    assert_eq!(finished(holder).await.status, Some(0));
}

pub(crate) async fn lockctl_is_position_independent() {
    const ET_DYN: u16 = 3;
    let elf = fs::read(Current.binary()).unwrap();
    assert_eq!(u16::from_ne_bytes([elf[16], elf[17]]), ET_DYN);
}
