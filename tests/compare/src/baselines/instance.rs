use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, FromRedisValue, RedisError, Script, ScriptInvocation};
use tokio::sync::Mutex;

/// One Redis server, with a connection that is replaced when it breaks.
#[derive(Debug)]
pub(super) struct Instance {
    client: Client,
    timeout: Duration,
    connection: Mutex<Option<MultiplexedConnection>>,
}

impl Instance {
    pub(super) fn new(url: &str) -> Result<Self> {
        let client = Client::open(url).map_err(unavailable)?;
        Ok(Self { client, timeout: Duration::from_millis(500), connection: Mutex::default() })
    }

    /// Sets the timeout for connecting and for each response.
    pub(super) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(super) async fn run<T: FromRedisValue>(&self, script: &ScriptInvocation<'_>) -> Result<T> {
        let mut connection = self.connect().await?;
        let response = script.invoke_async(&mut connection).await;
        // After an error, discard the shared connection, so that the next request opens a new one.
        if response.is_err()
            && let Ok(mut slot) = self.connection.try_lock()
        {
            *slot = None;
        }
        response.map_err(unavailable)
    }

    /// Returns the connection, and opens it if necessary. Concurrent requests share one attempt, since a slow server
    /// would otherwise get a new connection for each request.
    async fn connect(&self) -> Result<MultiplexedConnection> {
        let Ok(mut slot) = self.connection.try_lock() else {
            // Another request is connecting. Wait for its result.
            return self.connection.lock().await.clone().ok_or(Error::new(ErrorKind::Unavailable, "cannot connect"));
        };
        if let Some(connection) = &*slot {
            return Ok(connection.clone());
        }
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(self.timeout))
            .set_response_timeout(Some(self.timeout));
        let connected = self.client.get_multiplexed_async_connection_with_config(&config).await;
        Ok(slot.insert(connected.map_err(unavailable)?).clone())
    }
}

fn unavailable(error: RedisError) -> Error {
    Error::new(ErrorKind::Unavailable, error.to_string())
}

/// Returns a script that sets the TTL of a key to `ARGV[2]` if its value is the owner `ARGV[1]`.
pub(super) fn extend_own() -> Script {
    Script::new("return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0")
}

/// Returns a script that deletes a key if its value is the owner `ARGV[1]`.
pub(super) fn delete_own() -> Script {
    Script::new("return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0")
}

/// Converts a TTL to the argument of `PX` and `PEXPIRE`.
pub(super) fn millis(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)
}
