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
use crate::queue::{KeyLists, Queues};
use crate::script::{Script, Word, millis};

/// A script that grants a lock to one claim.
pub(super) struct GrantScript {
    pub(super) plain: Lazy<Script>,
    /// The same script preceded by `lock_delay.lua`, which rejects the request while a delay is running.
    pub(super) delayed: Lazy<Script>,
}

impl GrantScript {
    /// Like [`Queues::run`]. A test lock is not delayed, so that clients can connect meanwhile.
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
    /// 1 if the script need not compare the server's run ID with the marker, and otherwise 0. Reading the run ID is
    /// slow, and a restart closes the connection, so one match per connection is enough.
    pub(super) is_same_run: u8,
}

impl DelayArguments {
    pub(super) fn new(connection: &Connection, delay: Duration) -> Self {
        Self { delay_ms: millis(delay), is_same_run: connection.has_checked_run.load(Ordering::Relaxed).into() }
    }
}

/// Returns how long a holder may rely on a grant whose remaining time on the server is `left`: at most the lock delay.
/// `left` can exceed the TTL after the server's clock was set back.
pub(super) fn limit_lease(config: &RedisConfig, left: Duration) -> Duration {
    config.lock_delay.map_or(left, |delay| left.min(delay))
}
