//! lockctl reads every released format of a lock, and writes the newest one.
//!
//! `fixtures/<scheme>/<format>.toml` has what a service stores for a few locks. Values that differ between runs are
//! `<placeholders>`.
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, UNIX_EPOCH};

use lock_core::Clock;
use lock_matrix::{Deployment, Kind};
use regex::{Captures, Regex};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::file_store::{PIPE, SLOT, deadline};
use super::store::{Entries, dump, load, read_fixture};
use crate::support::job::{Job, LABEL, assert_holders};
use crate::support::version::Version;
use crate::support::{Locks, TEST_TIMEOUT, done};

/// The formats that one version of lockctl supports on one backend.
struct Formats {
    only_read: &'static [&'static str],
    /// These are also read.
    written: &'static [&'static str],
}

fn formats(kind: Kind, version: Version) -> Formats {
    match version {
        Version::Released("064b90e") => match kind {
            Kind::File => Formats { only_read: &["37a5ff3"], written: &["064b90e"] },
            Kind::Redlock => Formats { only_read: &["fence-fraction"], written: &["064b90e"] },
            _ => Formats { only_read: &[], written: &["064b90e"] },
        },
        Version::Released("98077d3" | "b632b36b" | "b0597589") | Version::Current => match kind {
            Kind::File => Formats { only_read: &["37a5ff3"], written: &["064b90e", "shared", "waiter"] },
            Kind::Redis => Formats { only_read: &[], written: &["064b90e", "shared", "waiter", "semaphore"] },
            Kind::RedisCluster => Formats { only_read: &["intent"], written: &["98077d3"] },
            Kind::Redlock => Formats { only_read: &["064b90e"], written: &["fence-fraction", "shared", "waiter"] },
            Kind::Etcd | Kind::ZooKeeper => Formats { only_read: &[], written: &["064b90e", "shared"] },
            Kind::Postgres => Formats { only_read: &[], written: &["schema-1", "shared", "waiter"] },
            Kind::MySql => match version {
                Version::Released("b632b36b") => {
                    Formats { only_read: &["queue", "first-write"], written: &["format-1"] }
                }
                Version::Released(_) => Formats { only_read: &["format-1", "first-write"], written: &["queue"] },
                Version::Current => Formats { only_read: &["format-1", "queue"], written: &["first-write"] },
            },
            Kind::Kubernetes | Kind::S3 => match version {
                Version::Released("b632b36b") => Formats { only_read: &["queue"], written: &["format-1"] },
                _ => Formats { only_read: &["format-1"], written: &["queue"] },
            },
            _ => unreachable!("it has no released format"),
        },
        Version::Released(commit) => panic!("the formats of {commit} are not listed"),
    }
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
    /// The semaphore whose only permit this lock is.
    semaphore: Option<String>,
    /// Whether another client waits for the lock, or for the permit.
    #[serde(default)]
    has_waiter: bool,
    entries: Entries,
}

impl StoredLock {
    /// Returns the name with which `lockctl run` acquires this lock, and its option for exclusive access.
    fn target(&self) -> (&str, &'static str) {
        match &self.semaphore {
            Some(semaphore) => (semaphore, "--permits=1"),
            None => (&self.name, "-x"),
        }
    }
}

fn locks_in(kind: Kind, formats: &[&str]) -> Vec<StoredLock> {
    formats.iter().flat_map(|format| toml::from_str::<Fixture>(&read_fixture(kind, format)).unwrap().lock).collect()
}

/// A stored holder is reported in full and excludes other clients. The next token is above the stored one. A stored
/// writer that waits blocks new readers.
pub(crate) async fn are_read(kind: Kind, version: Version) {
    let Formats { only_read, written } = formats(kind, version);
    for lock in locks_in(kind, &[only_read, written].concat()) {
        let deployment = Deployment::start(kind).await;
        let locks = Locks::at(deployment.url() + &lock.url_suffix).by_version(version);
        let (name, exclusive) = lock.target();
        let token = match kind {
            // A resource version that the server has passed.
            Kind::Kubernetes => 5,
            // Ahead of the clock, so that the next token has to come from the stored data.
            _ => unix_us_after(Duration::from_secs(5)),
        };
        let mut holder = json!({
            "name": lock.name, "owner": "0123456789abcdef0123456789abcdef", "token": token, "label": LABEL,
            "host": "app-3", "pid": 4711, "since": "2023-11-14T22:13:20Z",
        });
        let example = |template: &str| fill(template, |name| placeholder(name, &holder).example);
        let entries = lock.entries.iter().map(|(key, value)| (example(key), example(value))).collect();
        let loaded = load(&deployment, &entries).await;
        if let Some(token) = loaded.token {
            holder["token"] = token.into();
        }

        if !lock.free {
            let mode = if lock.shared && lock.has_waiter { "-s" } else { exclusive };
            let refused = done(&mut locks.run(name, &["-n", mode], "true")).await;
            assert_eq!(refused.status, Some(75), "{refused:?}");
            if lock.has_waiter {
                assert_eq!(locks.inspect(&lock.name).await["token"], holder["token"]);
                continue;
            }
            assert_holders(&locks, &[&holder]).await;
            if lock.shared {
                Job::start_shared(&locks, name).await.finish().await;
            }
            assert_eq!(locks.json(&["release", &lock.name, "--force", "--json"]).await["released"], true);
        }
        assert_holders(&locks, &[]).await;
        let next = Job::start_with(&locks, name, &[exclusive]).await;
        assert!(next.token > holder["token"].as_u64().unwrap(), "token {} after {holder}", next.token);
        next.finish().await;
    }
}

/// A held lock and its waiter are stored exactly as in the fixtures.
pub(crate) async fn are_written(kind: Kind, version: Version) {
    for lock in locks_in(kind, formats(kind, version).written).into_iter().filter(|lock| !lock.free) {
        let deployment = Deployment::start(kind).await;
        let locks = Locks::at(deployment.url() + &lock.url_suffix).by_version(version);
        let (name, exclusive) = lock.target();
        let job = Job::start_with(&locks, name, &[if lock.shared { "-s" } else { exclusive }]).await;
        let _waiter = if lock.has_waiter {
            Some(locks.run(name, &[exclusive, "--ttl", "20s"], "true").spawn().unwrap())
        } else {
            None
        };
        // Only the stored data shows when the waiter has arrived.
        let clock = Clock::system();
        let deadline = clock.now() + if lock.has_waiter { TEST_TIMEOUT } else { Duration::ZERO };
        loop {
            let stored = dump(&deployment).await;
            if matches(&stored, &lock.entries, &job.holder) {
                break;
            }
            assert!(clock.now() < deadline, "the stored format has changed from {:#?} to {stored:#?}", lock.entries);
            sleep(Duration::from_millis(50)).await;
        }
        job.finish().await;
    }
}

/// Returns whether each expected entry is stored once, and nothing else.
fn matches(stored: &Entries, expected: &Entries, holder: &Value) -> bool {
    let text = |(key, value)| format!("{key} = {value}");
    let mut rest = Vec::from_iter(stored.iter().map(text));
    for entry in expected.iter().map(text) {
        let pattern = fill(&regex::escape(&entry), |name| placeholder(name, holder).pattern);
        let pattern = Regex::new(&format!("^{pattern}$")).unwrap();
        let removed = rest.extract_if(.., |entry| pattern.is_match(entry)).count();
        if removed != 1 {
            return false;
        }
    }
    // The preflight checks of a cluster leave a token in a random slot of each shard.
    rest.iter().all(|entry| entry.contains("}highest token = "))
}

fn unix_us_after(time: Duration) -> u128 {
    (Clock::wall() + time).duration_since(UNIX_EPOCH).unwrap().as_micros()
}

fn fill(template: &str, value: impl Fn(&str) -> String) -> String {
    Regex::new(r"<(\w+)>").unwrap().replace_all(template, |found: &Captures<'_>| value(&found[1])).into_owned()
}

struct Placeholder {
    /// The value for loading a fixture.
    example: String,
    /// The regular expression that a written value has to match.
    pattern: String,
}

fn placeholder(name: &str, holder: &Value) -> Placeholder {
    let exactly =
        |value: &dyn ToString| Placeholder { example: value.to_string(), pattern: regex::escape(&value.to_string()) };
    let like = |example: &dyn ToString, pattern: &str| Placeholder {
        example: example.to_string(),
        pattern: pattern.to_owned(),
    };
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
        "deadline_us" => like(&unix_us_after(Duration::from_secs(300)), r"\d{16}"),
        "deadline_ns" => like(&deadline().as_nanos(), r"\d{11,}"),
        "nonce" => like(&"00000000000000ff", "[0-9a-f]{16}"),
        "record_nonce" => like(&"000000000000000000000000000000ff", "[0-9a-f]{32}"),
        "written_us" => like(&"1700000000123456", r"\d{16}"),
        "timestamp" => like(&"2023-11-14T22:13:20.123456Z", r"[\d-]{10}T[\d:]{8}\.\d{6}Z"),
        "seconds" | "number" => like(&300, r"\d+"),
        "pipe" => like(&PIPE, r"\S+"),
        "slot" => like(&SLOT, r"\d+"),
        "waiter" => like(&"fedcba9876543210fedcba9876543210", "[0-9a-f]{32}"),
        "waiter_pid" => like(&4712, r"\d+"),
        "waiter_client" => like(&"00000000000000ff", r"\S+"),
        // A ticket or a token, from the server's clock.
        "later_us" => like(&(token + 1), r"\d{16}"),
        _ => panic!("unknown placeholder <{name}>"),
    }
}
