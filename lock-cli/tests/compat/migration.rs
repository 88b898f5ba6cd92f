//! The stored format of a migration, and a migration with clients of two versions.
use std::fs;

use lock_matrix::{Deployment, Kind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::store::{Entries, load, read_fixture};
use super::watermarks::stored_watermarks;
use crate::support::job::Job;
use crate::support::version::{Version, without_tls};
use crate::support::{Locks, assert_refused, done};

/// The unit of the offset in a record.
const MARGIN: u64 = 1_000_000_000_000;

#[derive(Deserialize)]
struct Fixture {
    token_offset: u64,
    label: String,
    phase: Vec<Phase>,
}

#[derive(Deserialize)]
struct Phase {
    name: String,
    command: Vec<String>,
    entries: Entries,
}

impl Phase {
    fn entries_with(&self, offset: u64) -> Entries {
        let offset = format!("{:04}", offset / MARGIN);
        self.entries.iter().map(|(key, value)| (key.clone(), value.replace("<offset>", &offset))).collect()
    }
}

/// A lockctl with a configuration file.
struct Client {
    locks: Locks,
    /// The option that names the file.
    config: String,
}

impl Client {
    fn new(version: Version, config: &Value) -> Self {
        let locks = Locks::new().by_version(version);
        let path = locks.path("config.json");
        fs::write(&path, config.to_string()).unwrap();
        Self { locks, config: format!("--config={}", path.display()) }
    }

    fn migrating(version: Version, [old, new]: &[Deployment; 2], token_offset: u64) -> Self {
        // A release may get the configuration that the current version prints.
        let [old, new] = [old, new].map(|service| without_tls(service.url()));
        Self::new(version, &json!({ "url": old, "migrate_to": new, "token_offset": token_offset }))
    }

    async fn json(&self, args: &[&str]) -> Value {
        self.locks.json(&[args, &[&self.config, "--json"]].concat()).await
    }

    async fn hold(&self) -> Job {
        Job::start_with(&self.locks, "a", &[&self.config]).await
    }

    /// Hands the lock over from `holder` to this client, which it excludes until then.
    async fn succeed(&self, holder: Job) -> Job {
        let token = holder.token;
        assert_refused(&self.locks, &["-n", &self.config]).await;
        holder.finish().await;
        let next = self.hold().await;
        assert!(next.token > token, "token {} after {token}", next.token);
        next
    }

    async fn runs_periodic_job(&self) -> bool {
        let run = done(&mut self.locks.run("job", &[&self.config, "--once-per", "366d"], "echo ran")).await;
        assert_eq!(run.status, Some(0), "{run:?}");
        run.stdout == "ran\n"
    }
}

async fn start(kinds: [Kind; 2]) -> [Deployment; 2] {
    [Deployment::start(kinds[0]).await, Deployment::start(kinds[1]).await]
}

fn fixture() -> Fixture {
    toml::from_str(&read_fixture(Kind::Redis, "migration")).unwrap()
}

/// A stored record selects the phase and the offset, even if only one service has it.
pub(crate) async fn records_are_read(version: Version) {
    let fixture = fixture();
    for (index, phase) in fixture.phase.iter().enumerate() {
        let services = start([Kind::Redis; 2]).await;
        let offset = 4000 * MARGIN;
        load(&services[index], &phase.entries_with(offset)).await;
        let client = Client::migrating(version, &services, fixture.token_offset);
        let status = client.json(&["migrate", "status"]).await;
        assert_eq!((&status["phase"], &status["token_offset"]), (&json!(phase.name), &json!(offset)));
        assert!(client.hold().await.token > offset);
    }
}

/// Labels and records are stored on both services exactly as in the fixture.
pub(crate) async fn records_are_written(version: Version) {
    let fixture = fixture();
    let services = start([Kind::Redis; 2]).await;
    let client = Client::migrating(version, &services, fixture.token_offset);
    let _job = client.hold().await;
    for service in &services {
        assert_eq!(Locks::at(service.url()).by_version(version).inspect("a").await["label"], fixture.label);
    }
    for phase in fixture.phase {
        let config = client.json(&Vec::from_iter(phase.command.iter().map(String::as_str))).await;
        for service in &services {
            assert_eq!(stored_watermarks(service).await, phase.entries_with(config["token_offset"].as_u64().unwrap()));
        }
    }
}

/// One version switches while the other holds the lock. In every step they exclude each other, tokens increase, and a
/// periodic job does not run again.
pub(crate) async fn is_shared_with(kind: Kind, release: Version) {
    for (first, second) in [(release, Version::Current), (Version::Current, release)] {
        let services = start([kind, if matches!(kind, Kind::Postgres) { Kind::Redis } else { Kind::Postgres }]).await;
        let before = Client::new(first, &json!({ "url": without_tls(services[0].url()) }));
        let [operator, worker] = [first, second].map(|version| Client::migrating(version, &services, 0));
        assert!(before.runs_periodic_job().await);

        let holder = worker.succeed(before.hold().await).await;
        assert_eq!(operator.json(&["migrate", "status"]).await["single_service_holders"], json!([]));
        let after = Client::new(second, &operator.json(&["migrate", "switch", "--show-secrets"]).await);
        let status = worker.json(&["migrate", "status"]).await;
        assert_eq!(status["phase"], "switched");
        let other = operator.json(&["migrate", "status"]).await;
        for field in ["phase", "token_offset", "record", "single_service_holders"] {
            assert_eq!(status[field], other[field]);
        }

        let mut holder = operator.succeed(holder).await;
        for client in [&worker, &after, &operator] {
            holder = client.succeed(holder).await;
            assert!(!client.runs_periodic_job().await);
        }
        let back = Client::new(first, &worker.json(&["migrate", "switch", "--back", "--show-secrets"]).await);
        back.succeed(worker.succeed(holder).await).await.finish().await;
    }
}
