//! Computes the longest outage that a holder survives with a given TTL. All advice on choosing a TTL is derived from
//! these functions.
use std::time::Duration;

/// When an extension is due, at least this percentage of the TTL remains.
const REMAINING_PERCENT: u32 = 63;

/// The minimum for both the time that a holder waits for an extension's response, and the time between two extensions.
/// It keeps a tiny granted TTL from causing a busy loop.
pub const MIN_EXTENSION_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the backoff after a failed extension. It is short even for a long TTL: the service may have lost the lock
/// during the outage, and the holder should learn that soon.
pub fn extension_backoff(ttl: Duration) -> Duration {
    (ttl / 20).min(Duration::from_secs(2))
}

/// Returns the stop margin: `lockctl run` sends SIGTERM to its command this long before the lease expires. It also
/// sends each extension earlier by this margin.
pub fn stop_margin(ttl: Duration) -> Duration {
    (ttl / 5).min(Duration::from_secs(5))
}

/// Returns the longest outage, including the time to reconnect, that a holder always survives.
///
/// At worst, the outage begins when an extension is due, and ends just after a retry. The result assumes that a pending
/// call fails or completes once the backend has reconnected. If the call hangs instead, a holder survives only an
/// outage of half the TTL.
pub fn tolerated_outage(ttl: Duration) -> Duration {
    let backoff = extension_backoff(ttl).max(MIN_EXTENSION_INTERVAL);
    (ttl / 100 * REMAINING_PERCENT).saturating_sub(backoff)
}

/// Returns the shortest TTL in whole seconds that tolerates `outage`.
pub fn ttl_for_outage(outage: Duration) -> Duration {
    let mut ttl = Duration::from_secs(outage.as_secs() * 100 / u64::from(REMAINING_PERCENT));
    while tolerated_outage(ttl) < outage {
        ttl += Duration::from_secs(1);
    }
    ttl
}
