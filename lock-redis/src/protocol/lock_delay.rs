//! The client's side of `lock_delay`.
//!
//! The delay is safe for this reason: a holder counts its lease from before the server grants the lock, and the lease
//! is no longer than the delay. The server starts the delay later, after it has lost the grant. So the lease has
//! expired when the delay ends, unless the server's clock is set forward.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, Result};
use redis::Value;

use crate::config::RedisConfig;
use crate::connection::{Connection, stall_timeout_for};
use crate::queue::{KeyLists, Queues};
use crate::script::{Script, Word, millis};

/// A script that grants a lock to one claim.
pub(super) struct GrantScript {
    pub(super) plain: Lazy<Script>,
    /// The same script preceded by `lock_delay.lua`, which rejects the request while a delay is running.
    pub(super) delayed: Lazy<Script>,
}

impl GrantScript {
    /// Runs the script as [`Queues::run`] does. If a lock delay is configured, this runs the `delayed` script.
    ///
    /// A trial claim always uses the `plain` script. The preflight makes such a claim when a client connects, and
    /// clients must be able to connect while a delay is running.
    pub(super) async fn run(
        &self,
        queues: &Queues,
        connection: &Arc<Connection>,
        claim: &Claim,
        keys: KeyLists<'_>,
        args: &[Word<'_>],
    ) -> Result<Value> {
        let stall_timeout = stall_timeout_for(claim.ttl);
        let delay = match connection.config().lock_delay {
            Some(delay) if !claim.is_trial() => delay,
            _ => return queues.run(connection, &self.plain, keys, args, stall_timeout).await,
        };

        // The keys and the arguments of `lock_delay.lua` come last.
        let delay_keys: [Word<'_>; 2] = [&connection.keys.delay_marker(), &connection.keys.delay_values()];
        let all_keys = KeyLists {
            with_queue: &[keys.with_queue, &delay_keys].concat(),
            without_queue: &[keys.without_queue, &delay_keys].concat(),
        };
        let DelayArguments { delay_ms, is_same_run } = DelayArguments::new(connection, delay);
        let all_args = [args, &[&delay_ms, &is_same_run]].concat();

        let response = queues.run(connection, &self.delayed, all_keys, &all_args, stall_timeout).await?;
        connection.has_checked_run.store(true, Ordering::Relaxed);
        Ok(response)
    }
}

/// The arguments of `lock_delay.lua`.
pub(super) struct DelayArguments {
    pub(super) delay_ms: u128,
    /// 1 if the marker is already known to contain the server's run ID, and otherwise 0. With 1, the script skips
    /// reading the run ID, which is slow. One check per connection is enough, because a restart closes the connection.
    pub(super) is_same_run: u8,
}

impl DelayArguments {
    pub(super) fn new(connection: &Connection, delay: Duration) -> Self {
        Self { delay_ms: millis(delay), is_same_run: connection.has_checked_run.load(Ordering::Relaxed).into() }
    }
}

/// Returns how long a holder may rely on a grant: `left`, its remaining time on the server, but at most the lock delay.
///
/// The TTL is already limited to the delay. This second limit is needed because `left` can exceed the TTL after the
/// server's clock was set back.
pub(super) fn limit_lease(config: &RedisConfig, left: Duration) -> Duration {
    config.lock_delay.map_or(left, |delay| left.min(delay))
}
