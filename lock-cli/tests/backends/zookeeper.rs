//! lockctl over a real ZooKeeper ensemble.

use lock_matrix::Kind;

use super::holders::start;
use crate::support::{Locks, done};

pub(super) async fn the_doctor_says_what_a_short_session_means() {
    let service = start(Kind::ZooKeeper).await;
    let locks = Locks::at(service.url());
    // By default the servers allow 24 s.
    let (finding, status) = locks.diagnosis("ttl").await;
    assert_eq!((&finding["level"], status), (&"warning".into(), 1), "{finding}");
    assert!(finding["consequence"].as_str().unwrap().contains("a TTL of 30s is reduced to 24s"), "{finding}");
    assert!(finding["remedy"].as_str().unwrap().contains("maxSessionTimeout=50000"), "{finding}");
    for (ttl, has_warning) in [("40s", true), ("20s", false)] {
        let run = done(&mut locks.run("a", &["-v", "--ttl", ttl], "true")).await;
        assert_eq!(run.stderr.contains("maxSessionTimeout"), has_warning, "{run:?}");
    }
    let config = locks.path("locks.toml");
    std::fs::write(&config, format!("url = '{}'\nttl = '20s'\n", locks.url())).unwrap();
    let doctor = done(&mut locks.lockctl(&["doctor", "--config", config.to_str().unwrap()])).await;
    assert_eq!(doctor.status, Some(0), "{doctor:?}");
}
