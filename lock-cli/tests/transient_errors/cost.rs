//! The requests and connections of one `lockctl run -n job true` with a new name, at a round trip of 50 ms.
//!
//! Each test also prints its row of the table in `docs/data/benchmarks.txt`. The time is not checked.
use std::env;
use std::time::Duration;

use lock_core::Clock;
use lock_lab::{Direction, Flow, Relay};
use lock_matrix::{Access, Deployment, Kind, Options};
use tokio::process::Command;

use crate::support::dns::Dns;
use crate::support::{Locks, done};

const ROUND_TRIP: Duration = Duration::from_millis(50);
const RUNS: usize = 5;

/// The traffic of one job on one server. Whatever a client writes in one piece counts as a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Traffic {
    requests: u64,
    connections: u64,
}

/// Returns the median of several runs. On a busy machine, a single one may last until its lock is watched.
async fn measure(label: &str, relay: &Relay, lockctl: impl Fn(&[&str]) -> Command) -> Traffic {
    let clock = Clock::system();
    let mut traffic = Vec::new();
    let mut times = Vec::new();
    // The first run also creates the tables or loads the scripts.
    for run in 0..=RUNS {
        let before = relay.counts();
        let started = clock.now();
        let job = done(&mut lockctl(&["run", "-n", &format!("job{run}"), "true"])).await;
        let time = clock.now().since(started);
        assert_eq!((job.status, job.stderr.as_str()), (Some(0), ""));
        let after = relay.counts();
        if run > 0 {
            let requests = after.to_server.chunks - before.to_server.chunks;
            traffic.push(Traffic { requests, connections: after.connections - before.connections });
            times.push(time);
        }
    }
    traffic.sort();
    times.sort();
    let median = traffic[RUNS / 2];
    println!("| {label} | {} | {} | {:.2} s |", median.requests, median.connections, times[RUNS / 2].as_secs_f64());
    median
}

async fn distant(kind: Kind) -> Deployment {
    Deployment::start_with(kind, Options { round_trip: Some(ROUND_TRIP), ..Options::default() }).await.unwrap()
}

pub(super) async fn a_short_job_does_little_more_than_lock(kind: Kind) {
    let service = distant(kind).await;
    let traffic = if kind == Kind::Kubernetes {
        // TLS would hide the requests.
        let relay = Relay::to(service.kubernetes().proxy.address()).await.unwrap();
        relay.set(Direction::ToClient, Flow::Delay(ROUND_TRIP));
        let locks = Locks::at(format!("kubernetes://default?server=http://{}", relay.address()));
        measure("kubernetes", &relay, |args| locks.lockctl(args)).await
    } else {
        // MySQL, unlike MariaDB, offers TLS by default.
        let url = if kind == Kind::MySql { service.url_with("ssl-mode=DISABLED") } else { service.url() };
        let locks = Locks::at(url);
        measure(&kind.scheme(), &service.relays[0], |args| locks.lockctl(args)).await
    };
    let (requests, connections) = match kind {
        Kind::Redis => (5, 1),
        Kind::Redlock | Kind::Kubernetes => (6, 1),
        Kind::Postgres => (8, 1),
        // On MySQL, the check for a replica needs its own request.
        Kind::MySql if env::var_os("LOCK_TEST_MYSQLD").is_some() => (10, 1),
        Kind::MySql => (9, 1),
        Kind::S3 => (18, 5),
        // Pipelined requests and HTTP/2 frames may or may not share a write. The first connection to ZooKeeper only
        // checks the server's protocol.
        Kind::ZooKeeper => (15, 2),
        _ => (30, 1),
    };
    assert!(traffic.requests <= requests && traffic.connections <= connections, "{traffic:?}");
}

/// MinIO stands in for it, under its name. The resolver knows only that name, and returns the loopback address.
pub(super) async fn a_job_on_amazon_s3_sends_no_probe() {
    const HOST: &str = "s3.us-east-1.amazonaws.com";
    let service = distant(Kind::S3).await;
    let dns = Dns::for_name(HOST, 0, "127.0.0.1").await;
    let url = service.url_for(Access { host: HOST, options: "path_style=true".into(), ..service.access.clone() });
    let lockctl = |args: &[&str]| dns.lockctl(&url, args);
    assert_eq!(measure("Amazon S3", &service.relays[0], lockctl).await, Traffic { requests: 6, connections: 1 });
    service.each_relay(Relay::heal);
    let doctor = done(&mut lockctl(&["doctor"])).await;
    assert!(doctor.stdout.contains("the conditional writes of one probe object were atomic"), "{doctor:?}");
}
