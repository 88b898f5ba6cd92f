//! The stored format of watermarks, which releases without them ignore.
use lock_matrix::{Deployment, Kind};
use serde::Deserialize;
use serde_json::json;

use super::store::{Entries, dump, read_fixture};
use crate::support::version::Version;
use crate::support::{Locks, done};

#[derive(Deserialize)]
struct Fixture {
    name: String,
    entries: Entries,
}

pub(super) async fn stored_watermarks(deployment: &Deployment) -> Entries {
    dump(deployment).await.into_iter().filter(|(key, _)| key.contains("watermark")).collect()
}

/// A watermark is stored exactly as in the fixture. `version` does not show it, and its locks leave it alone.
pub(crate) async fn are_stored_apart_from_locks(kind: Kind, version: Version) {
    let deployment = Deployment::start(kind).await;
    let new = Locks::at(deployment.url());
    let other = Locks::at(deployment.url()).by_version(version);
    let fixture = read_fixture(kind, "watermark");
    let name = toml::from_str::<Fixture>(&fixture).unwrap().name;

    let run = done(&mut new.run(&name, &["--once-per", "1d"], "echo $LOCK_PERIOD")).await;
    assert_eq!(run.status, Some(0), "{run:?}");
    assert_eq!(other.json(&["list", "--json"]).await, json!([]));
    assert!(other.inspect(&name).await.is_null());
    assert_eq!(done(&mut other.run(&name, &["-n"], "echo ran")).await.stdout, "ran\n");
    assert_eq!(other.json(&["release", &name, "--force", "--json"]).await["released"], false);
    let expected: Fixture = toml::from_str(&fixture.replace("<period>", run.stdout.trim())).unwrap();
    assert_eq!(stored_watermarks(&deployment).await, expected.entries);

    assert_eq!(done(&mut new.lockctl(&["reset", &name])).await.status, Some(0));
    let (finding, _) = new.diagnosis("watermarks").await;
    assert_eq!(finding["level"], "good");
    assert_eq!(stored_watermarks(&deployment).await, Entries::new());
}
