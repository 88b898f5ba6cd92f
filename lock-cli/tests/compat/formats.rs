//! lockctl reads every released format, and writes the newest one.
//!
//! `fixtures/<scheme>/<release>.toml` has what a service stores for a few locks. Values that differ between runs are
//! `<placeholders>`.
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, UNIX_EPOCH};

use lock_core::Clock;
use regex::{Captures, Regex};
use serde::Deserialize;
use serde_json::{Value, json};

use super::file_store::{PIPE, SLOT, deadline};
use super::store::{Entries, dump, load};
use crate::support::deployment::{Deployment, Kind};
use crate::support::done;
use crate::support::job::{Job, LABEL, assert_holders};
use crate::support::version::Version;

/// Returns the formats that `version` reads. It writes the last one.
fn formats(kind: Kind, version: Version) -> &'static [&'static str] {
    match (kind, version) {
        (Kind::File, Version::Released("064b90e") | Version::Current) => &["37a5ff3", "064b90e"],
        (Kind::Postgres, Version::Current) => &["schema-1"],
        (Kind::Redlock, Version::Current) => &["064b90e", "fence-fraction"],
        (Kind::Redlock, Version::Released("064b90e")) => &["fence-fraction", "064b90e"],
        (_, Version::Released("064b90e") | Version::Current) => &["064b90e"],
        (_, Version::Released(commit)) => panic!("the formats of {commit} are not listed"),
    }
}

/// Returns the format of shared locks, if `version` has them.
fn shared_format(version: Version) -> &'static [&'static str] {
    if matches!(version, Version::Current) { &["shared"] } else { &[] }
}

#[derive(Deserialize)]
struct Fixture {
    lock: Vec<StoredLock>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredLock {
    name: String,
    #[serde(default)]
    url_suffix: String,
    #[serde(default)]
    free: bool,
    #[serde(default)]
    shared: bool,
    entries: Entries,
}

fn fixture(kind: Kind, release: &str) -> Vec<StoredLock> {
    let path = format!("{}/tests/compat/fixtures/{}/{release}.toml", env!("CARGO_MANIFEST_DIR"), kind.scheme());
    toml::from_str::<Fixture>(&fs::read_to_string(path).unwrap()).unwrap().lock
}

/// A stored holder is reported in full and excludes other clients. The next token is above the stored one.
pub(crate) async fn are_read(kind: Kind, version: Version) {
    for lock in formats(kind, version).iter().chain(shared_format(version)).flat_map(|release| fixture(kind, release)) {
        let StoredLock { name, url_suffix, free, shared, entries } = lock;
        let deployment = Deployment::start(kind).await.with_url_suffix(url_suffix);
        let locks = deployment.lockctl(version);
        // Ahead of the clock, so that the next token has to come from the stored data.
        let token = (Clock::wall() + Duration::from_secs(5)).duration_since(UNIX_EPOCH).unwrap().as_micros();
        let mut holder = json!({
            "name": name, "owner": "0123456789abcdef0123456789abcdef", "token": token, "label": LABEL,
            "host": "app-3", "pid": 4711, "since": "2023-11-14T22:13:20Z",
        });
        let example = |template: &str| fill(template, |name| placeholder(name, &holder).0);
        let entries = entries.iter().map(|(key, value)| (example(key), example(value))).collect();
        let loaded = load(&deployment, &entries).await;
        if let Some(token) = loaded.token {
            holder["token"] = token.into();
        }

        if !free {
            assert_holders(&locks, &[&holder]).await;
            let refused = done(&mut locks.run(&name, &["-n"], "true")).await;
            assert_eq!(refused.status, Some(75), "{refused:?}");
            if shared {
                Job::start_shared(&locks, &name).await.finish().await;
            }
            assert_eq!(locks.json(&["release", &name, "--force", "--json"]).await["released"], true);
        }
        assert_holders(&locks, &[]).await;
        let next = Job::start(&locks, &name).await;
        assert!(next.token > holder["token"].as_u64().unwrap(), "token {} after {holder}", next.token);
        next.finish().await;
    }
}

/// A held lock is stored exactly as in the newest fixture.
pub(crate) async fn are_written(kind: Kind, version: Version) {
    let written = formats(kind, version).last().into_iter().chain(shared_format(version));
    for lock in written.flat_map(|format| fixture(kind, format)).filter(|lock| !lock.free) {
        let deployment = Deployment::start(kind).await.with_url_suffix(lock.url_suffix);
        let locks = deployment.lockctl(version);
        let job = if lock.shared {
            Job::start_shared(&locks, &lock.name).await
        } else {
            Job::start(&locks, &lock.name).await
        };
        let owner = job.holder["owner"].as_str().unwrap();
        // The owner is filled in first, since it affects the order.
        let text = |entries: Entries| {
            let entries = Entries::from_iter(entries.into_iter().map(|(key, it)| (key.replace("<owner>", owner), it)));
            entries.iter().map(|(key, value)| format!("{key} = {value}\n")).collect()
        };
        let stored: String = text(dump(&deployment).await);
        let expected: String = text(lock.entries);
        let pattern = fill(&regex::escape(&expected), |name| placeholder(name, &job.holder).1);
        let matches = Regex::new(&format!("^{pattern}$")).unwrap().is_match(&stored);
        assert!(matches, "the stored format has changed; expected:\n{expected}\nfound:\n{stored}");
        job.finish().await;
    }
}

fn fill(template: &str, value: impl Fn(&str) -> String) -> String {
    Regex::new(r"<(\w+)>").unwrap().replace_all(template, |found: &Captures<'_>| value(&found[1])).into_owned()
}

/// Returns a placeholder's value for loading, and the pattern that a written value has to match.
fn placeholder(name: &str, holder: &Value) -> (String, String) {
    let exactly = |value: &dyn ToString| (value.to_string(), regex::escape(&value.to_string()));
    let like = |example: &dyn ToString, pattern: &str| (example.to_string(), pattern.to_owned());
    let token = holder["token"].as_u64().unwrap();
    let owner = holder["owner"].as_str().unwrap();
    match name {
        "owner" => exactly(&owner),
        "owner_uuid" => exactly(&[0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &owner[part]).join("-")),
        "token" => exactly(&token),
        "padded_token" => exactly(&format!("{token:016}")),
        "next_token" => exactly(&(token + 1)),
        "reserved_token" => exactly(&(token + 1000)),
        "pid" => exactly(&holder["pid"]),
        "host" => exactly(&holder["host"].as_str().unwrap()),
        "boot_id" => exactly(&fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap().trim()),
        "time_namespace" => exactly(&fs::metadata("/proc/self/ns/time").map_or(0, |namespace| namespace.ino())),
        "machine_id" => like(&"machine", r"\S+"),
        "sequence" => like(&"0000000000", r"\d{10}"),
        "since_ms" => like(&"1700000000123", r"\d{13}"),
        "since_ns" => like(&"1700000000123456789", r"\d{19}"),
        "deadline_ms" => like(&(token / 1000 + 300_000), r"\d{13}"),
        "deadline_ns" => like(&deadline().as_nanos(), r"\d{11,}"),
        "nonce" => like(&"00000000000000ff", "[0-9a-f]{16}"),
        "pipe" => like(&PIPE, r"\S+"),
        "slot" => like(&SLOT, r"\d+"),
        _ => panic!("unknown placeholder <{name}>"),
    }
}
