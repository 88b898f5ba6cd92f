//! What Redis stores for a lock delay: its marker, and the list of the clients' delays.
use std::time::{Duration, UNIX_EPOCH};

use lock_core::Clock;
use lock_matrix::{Deployment, Kind};
use redis::{Commands, InfoDict};
use serde::Deserialize;

use super::store::{read_fixture, redis};
use crate::support::service::{assert_failed, assert_ran};
use crate::support::version::Version;
use crate::support::{Locks, done};

#[derive(Deserialize)]
struct Fixture {
    marker: Vec<Marker>,
}

#[derive(Deserialize)]
struct Marker {
    url_suffix: String,
    key: String,
    value: String,
}

#[derive(Deserialize)]
struct List {
    delays: Vec<String>,
    key: String,
    value: String,
}

fn unix_ms_before(age: Duration) -> u128 {
    (Clock::wall() - age).duration_since(UNIX_EPOCH).unwrap().as_millis()
}

/// A new server gets exactly the marker of the fixture. A stored marker decides when the delay ends, and is kept.
pub(crate) async fn the_marker_is_written_and_read(version: Version) {
    const MINUTE: Duration = Duration::from_secs(60);
    let fixture: Fixture = toml::from_str(&read_fixture(Kind::Redis, "lock-delay")).unwrap();
    for Marker { url_suffix, key, value } in fixture.marker {
        let deployment = Deployment::start(Kind::Redis).await;
        let locks = Locks::at(deployment.url() + &url_suffix).by_version(version);
        let run = async || done(&mut locks.run("a", &["-n"], "echo ran")).await;
        let mut server = redis(deployment.addresses()[0]);
        let info: InfoDict = redis::cmd("INFO").query(&mut server).unwrap();
        let id = |field: &str| info.get::<String>(field).unwrap();
        let value = value.replace("<run_id>", &id("run_id")).replace("<master_replid>", &id("master_replid"));
        let marker_at = |start: u128| value.replace("<start_ms>", &start.to_string());

        let before = unix_ms_before(Duration::ZERO);
        assert_failed(&run().await, 69, "delay");
        let written: String = server.get(&key).unwrap();
        assert!((before..=unix_ms_before(Duration::ZERO)).any(|start| written == marker_at(start)), "{written}");
        assert_eq!(server.ttl(&key), Ok(-1), "the marker expires");

        // The second form records that only the replication ID had changed.
        for suffix in ["", ".0"] {
            let running = marker_at(unix_ms_before(5 * MINUTE)) + suffix;
            let () = server.set(&key, &running).unwrap();
            assert_failed(&run().await, 69, "delay");
            assert_eq!(server.get(&key), Ok(running));

            let ended = marker_at(unix_ms_before(11 * MINUTE)) + suffix;
            let () = server.set(&key, &ended).unwrap();
            assert_ran(&run().await);
            assert_eq!(server.get(&key), Ok(ended));
        }
    }
}

/// Clients with different delays store exactly the list of the fixture, and doctor reports the difference.
pub(crate) async fn the_list_is_written_and_read(version: Version) {
    let List { delays, key, value } = toml::from_str(&read_fixture(Kind::Redis, "delay-values")).unwrap();
    let deployment = Deployment::start(Kind::Redis).await;
    let with_delay = |delay| Locks::at(format!("{}?lock_delay={delay}", deployment.url())).by_version(version);
    for delay in &delays {
        assert_failed(&done(&mut with_delay(delay).run("a", &["-n"], "true")).await, 69, "delay");
    }
    assert_eq!(redis(deployment.addresses()[0]).get(&key), Ok(value));
    let report = done(&mut with_delay(&delays[0]).lockctl(&["doctor"])).await.stdout;
    assert!(report.contains(&delays[1]), "{report}");
}
