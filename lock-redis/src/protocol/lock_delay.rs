//! The client's side of `lock_delay`.
//!
//! A lease starts before the server grants it, and lasts for at most the delay. The server starts the delay after it
//! has lost the grant. So the lease has expired when the delay ends, unless the server's clock is set forward.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, Result};
use redis::Value;

use crate::config::RedisConfig;
use crate::connection::{Connection, stall_timeout_for};
use crate::queue::Queues;
use crate::script::{Script, Word, millis};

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
        let marker = connection.keys.delay_marker();
        let values = connection.keys.delay_values();
        let [delay, is_same_run] = arguments(connection, delay);
        let [with_queue, without] = keys.map(|keys| [keys, &[&marker, &values]].concat());
        let args = [args, &[&delay, &is_same_run]].concat();
        let response = queues.run(connection, &self.delayed, [&with_queue, &without], &args, stall_timeout).await?;
        connection.has_checked_run.store(true, Ordering::Relaxed);
        Ok(response)
    }
}

/// Returns the arguments of `lock_delay.lua`. Reading the run ID is slow, and a restart closes the connection, so each
/// connection has it compared only until it has matched.
pub(super) fn arguments(connection: &Connection, delay: Duration) -> [u128; 2] {
    [millis(delay), connection.has_checked_run.load(Ordering::Relaxed).into()]
}

/// Returns how long a holder may rely on a grant that has `left` on the server. That can exceed the TTL, after the
/// server's clock was set back.
pub(super) fn limit_lease(config: &RedisConfig, left: Duration) -> Duration {
    config.lock_delay.map_or(left, |delay| left.min(delay))
}
