//! The client's side of `lock_delay`.
//!
//! A lease starts before the server grants it, and lasts for at most the delay. The server starts the delay after it has
//! lost the grant. So the lease has expired when the delay ends, unless the server's clock is set forward.
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, Result};
use redis::Value;

use crate::config::RedisConfig;
use crate::connection::{Connection, STALL_TIMEOUT, stall_timeout_for};
use crate::queue::Queues;
use crate::script::{Script, Word, millis, script};

static CHECK: Lazy<Script> = script!("lock_delay.lua");

/// A script that grants a lock to one claim.
pub(super) struct GrantScript {
    pub(super) plain: Lazy<Script>,
    /// The same after `lock_delay.lua`.
    pub(super) delayed: Lazy<Script>,
}

impl GrantScript {
    /// Like [`Queues::run`]. A test lock is not delayed, so that clients can connect meanwhile.
    pub(super) async fn run(
        &self,
        queues: &Queues,
        connection: &Arc<Connection>,
        claim: &Claim,
        keys: [&[Word<'_>]; 2],
        args: &[Word<'_>],
    ) -> Result<Value> {
        let stall_timeout = stall_timeout_for(claim.ttl);
        let Some(delay) = connection.config().lock_delay.filter(|_| !claim.is_trial()) else {
            return queues.run(connection, &self.plain, keys, args, stall_timeout).await;
        };
        let (marker, delay) = (connection.keys.delay_marker(), millis(delay));
        let [with_queue, without] = keys.map(|keys| [keys, &[&marker]].concat());
        let args = [args, &[&delay]].concat();
        queues.run(connection, &self.delayed, [&with_queue, &without], &args, stall_timeout).await
    }
}

/// Starts the delay if it is due, and fails like an acquire while it runs.
pub(crate) async fn check(connection: &Arc<Connection>, delay: Duration) -> Result<()> {
    connection.run(&CHECK, &[&connection.keys.delay_marker()], &[&millis(delay)], STALL_TIMEOUT).await.map(drop)
}

/// Returns how long a holder may rely on a grant that has `left` on the server. That can exceed the TTL, after the
/// server's clock was set back.
pub(super) fn limit_lease(config: &RedisConfig, left: Duration) -> Duration {
    config.lock_delay.map_or(left, |delay| left.min(delay))
}
