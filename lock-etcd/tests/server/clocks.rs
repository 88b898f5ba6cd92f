//! A server whose wall clock is stepped.
use std::time::{Duration, SystemTime};

use lock_core::{Attempt, Backend, Claim};
use lock_lab::{Probe, Server, WallClocks, etcd, soon};
use tokio::time::sleep;

use crate::support::Etcd;

const TTL: Duration = Duration::from_secs(4);

/// Returns the offset at which the server's clock is at noon on 1 January 2000.
fn offset_to_2000() -> i64 {
    946_728_000 - SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed()
}

pub(crate) async fn preflight_reports_whether_a_backward_step_leaves_a_lock_stuck() {
    let clocks = WallClocks::new(1).unwrap();
    let start = Server::start_together(|[client, peer]| etcd([client], [peer]).map(|it| clocks.for_server(it, 0)));
    let etcd = Etcd::of(Vec::from(start.await.unwrap())).await;
    let backend = etcd.backend();
    let is_reported = backend.preflight(TTL).await.iter().any(|finding| finding.check == "clock");
    assert_eq!(is_reported, etcd.version().await < [3, 5, 0]);

    // This claim is never extended, as if its holder had crashed.
    let claim = Claim::new("a".parse().unwrap(), TTL);
    assert!(matches!(backend.try_acquire(&claim).await.unwrap(), Attempt::Granted(_)));
    clocks.set_offset(0, offset_to_2000()).unwrap();
    let has_stepped = Probe::new("GET /version HTTP/1.0\r\n\r\n", "01 Jan 2000");
    assert!(has_stepped.succeeds(etcd.servers[0].address()).await);

    if is_reported {
        sleep(backend.capabilities().longest_life(TTL)).await;
        assert_eq!(etcd.keys("lock/a/").await.len(), 1);
        clocks.set_offset(0, 0).unwrap();
    }
    let client = etcd.client();
    soon(client.lock("a").acquire()).await.unwrap().release().await.unwrap();
}
