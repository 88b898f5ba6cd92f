//! Stored data that is far larger than usual.
use std::fs;

use lock_lab::mysql_query;
use lock_matrix::{Deployment, Kind};
use serde_json::{Value, json};

use super::mock::LIMITED;
use crate::compat::store::{self, Entries};
use crate::support::shell::Shell;

const OWNER: &str = "0123456789abcdef0123456789abcdef";

/// Replaces the lock `job` with junk that exceeds the limit for a response, or is as large as the server allows.
async fn overwrite(deployment: &Deployment) {
    let junk = |megabytes: f64| "x".repeat((megabytes * 1e6) as usize);
    let (key, value) = match deployment.kind {
        Kind::File => {
            let directory = format!("{}/job", deployment.url().trim_start_matches("file:"));
            fs::create_dir_all(&directory).unwrap();
            return fs::write(format!("{directory}/0000000000000005"), junk(40.0)).unwrap();
        }
        Kind::MySql => {
            let row = "'lock', 'job', 'v', REPEAT('x', 15000000), 1 << 62, NULL";
            let insert = format!("INSERT INTO fencelock_records VALUES ({row})");
            return mysql_query(deployment.addresses()[0], &insert).await.map(drop).unwrap();
        }
        Kind::Redis | Kind::Redlock => ("lock:job".to_owned(), junk(40.0)),
        Kind::Etcd => (format!("lock/job/{OWNER}"), junk(1.5)),
        Kind::ZooKeeper => (format!("/lock/job/{OWNER}-lock-0000000000"), junk(1.0)),
        Kind::Postgres => (format!("lock_claims\njob\n{OWNER}"), format!("5\n5\nfalse\n{}", junk(35.0))),
        Kind::Kubernetes => ("job".to_owned(), lease(&junk(0.26))),
        Kind::S3 => ("ci/locks/job".to_owned(), junk(40.0)),
        _ => unreachable!(),
    };
    // The session of a znode has to outlive the test.
    std::mem::forget(store::load(deployment, &[(key, value)].into()).await);
}

fn lease(record: &str) -> String {
    format!("annotations fencelock/record {record}\nlabels fencelock/kind lock")
}

pub(crate) async fn one_record_breaks_no_listing_and_can_be_released(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let url = deployment.url();
    let shell = Shell::new();
    if kind == Kind::MySql {
        shell.expect("lockctl run --url $1 creates-the-table true", &url, 0, "").await;
    }
    overwrite(&deployment).await;
    let expect = async |command: &str, status: i32, part: &str| {
        shell.expect(&format!("{LIMITED} export LOCK_URL=$1; lockctl {command}"), &url, status, part).await
    };

    expect("run other lockctl list", 0, "other").await;
    // As with a small record, the backends differ in whether junk is an error or an unknown holder.
    match kind {
        Kind::MySql | Kind::Kubernetes | Kind::S3 => expect("inspect job", 77, "is damaged").await,
        Kind::File => expect("inspect job", 0, "unknown").await,
        // The waiter must keep the connection that its other lock needs.
        _ => expect("run --also a -w 500ms job true", 75, "is held by").await,
    };
    expect("release --force job", 0, "released").await;
    expect("run -n job echo ran", 0, "ran").await;
}

/// Returns a valid record of about 100 KB, with 200 readers.
fn large_record(name: &str) -> String {
    let about = format!("1700000000000 7 host {}", "x".repeat(400));
    let reader = |token: u64| {
        let owner = format!("{token:032x}");
        json!({ "owner": owner, "shared": true, "token": token, "deadline": 4e15 as u64, "about": about })
    };
    let holders = Vec::from_iter((1..=200).map(reader));
    let record = json!({
        "format": 1, "name": name, "nonce": OWNER, "written": 1, "highest": 200, "holders": holders, "waiter": null
    });
    record.to_string()
}

/// The stored data exceeds the limit for one response, or for one record of a page.
pub(crate) async fn large_neighbours_do_not_hide_a_lock(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let names = |count: usize| (0..count).map(|number| format!("n{number}"));
    let (entries, expected): (Entries, usize) = match kind {
        Kind::Redis => (names(600).map(|name| (format!("lock:{name}"), "x".repeat(70_000))).collect(), 601),
        Kind::Etcd => (names(40).map(|name| (format!("lock/{name}"), "x".repeat(1_000_000))).collect(), 1),
        Kind::Kubernetes => (names(45).map(|name| (name.clone(), lease(&large_record(&name)))).collect(), 46),
        Kind::MySql => {
            let row = |name: &str| format!("{OWNER}\n{}\n{1}\n{1}", large_record(name), i64::MAX);
            (names(2).map(|name| (format!("lock\n{name}"), row(&name))).collect(), 3)
        }
        _ => unreachable!(),
    };
    store::load(&deployment, &entries).await;
    let script = "lockctl run -q --url $1 z lockctl list --json";
    let output = Shell::new().expect(script, &deployment.url(), 0, r#""name": "z""#).await;
    assert_eq!(serde_json::from_str::<Vec<Value>>(&output).unwrap().len(), expected);
}
