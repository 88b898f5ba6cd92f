//! The backend's connections, timeouts and capabilities.
use std::fmt;
use std::sync::Arc;

use lock_core::{Backend, Claim, Finding, LockName, Result, Timeouts, Watching};
use lock_redis::parts::StoredGrant;

use super::stub::{Call, Stub, backend, three};
use super::{MAX_TTL, ms, name, timed};
use crate::instance::{Instance, Request, Vote};
use crate::{RedisConfig, RedlockBackend, RedlockConfig};

#[tokio::test(start_paused = true)]
async fn a_call_gets_time_to_connect_unless_a_majority_is_connected() {
    let mut timeouts = Timeouts::default();
    timeouts.op_timeout = ms(1000);
    timeouts.connect_timeout = ms(2000);
    for (connected, needs_connection, limit) in [(0, true, 2900), (1, true, 2900), (2, false, 900), (3, false, 900)] {
        let backend =
            backend(&[0, 1, 2].map(|index| Stub { needs_connection: index >= connected, ..Stub::unresponsive() }));
        backend.set_timeouts(timeouts);
        assert_eq!(backend.needs_connection(), needs_connection, "{connected}");
        let (result, elapsed) = timed(backend.inspect(&name())).await;
        assert_eq!((result.is_err(), elapsed), (true, ms(limit)), "{connected}");
    }
}

#[tokio::test(start_paused = true)]
async fn closing_closes_every_connection() {
    let servers = three(Stub::new);
    backend(&servers).close().await;
    assert_eq!(servers.each_ref().map(Stub::calls), [[Call::Close], [Call::Close], [Call::Close]]);
}

#[test]
fn the_expiry_slack_covers_what_the_drift_takes_from_a_lease() {
    let servers = ["one.invalid", "two.invalid", "three.invalid"].map(|host| RedisConfig::new(host, 1));
    // A grant of 100 s gives a lease of 75 s, and so outlasts the lease by a third. The backend never connects.
    let config = RedlockConfig { drift: 0.25, ..RedlockConfig::new(servers).unwrap() };
    assert_eq!(RedlockBackend::new(config).capabilities().expiry_slack_percent, 34);
}

#[test]
fn a_server_with_only_the_required_methods_has_no_optional_features() {
    let backend = RedlockBackend::over([Minimal], MAX_TTL);
    assert!(!backend.capabilities().can_share);
    assert!(!backend.capabilities().has_watermarks);
    assert!(!backend.needs_connection());
    assert_eq!(Minimal.token_floor(), 0);
}

#[derive(Debug)]
struct Minimal;

impl Instance for Minimal {
    async fn ask(self: Arc<Self>, _: Arc<Request>) -> Result<Vote> {
        unreachable!("the test sends no request")
    }

    async fn inspect(self: Arc<Self>, _: LockName) -> Result<Option<StoredGrant>> {
        Ok(None)
    }

    async fn list(self: Arc<Self>, _: String) -> Result<Vec<(LockName, StoredGrant)>> {
        Ok(Vec::new())
    }

    async fn watch(self: Arc<Self>, _: Arc<Claim>, _: Watching) {}

    async fn preflight(self: Arc<Self>) -> Vec<Finding> {
        Vec::new()
    }

    fn close(&self) {}
}

impl fmt::Display for Minimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("minimal")
    }
}
