use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, FromRedisValue, RedisError, Script, ScriptInvocation};
use tokio::sync::Mutex;

/// One Redis server, with a connection that is replaced when it breaks.
#[derive(Debug)]
pub(super) struct Instance {
    client: Client,
    patience: Duration,
    connection: Mutex<Option<MultiplexedConnection>>,
}

impl Instance {
    pub(super) fn new(url: &str) -> Result<Self> {
        let client = Client::open(url).map_err(unavailable)?;
        Ok(Self { client, patience: Duration::from_millis(500), connection: Mutex::default() })
    }

    /// How long it waits for a connection, and for an answer.
    pub(super) fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    pub(super) async fn runs<T: FromRedisValue>(&self, script: &ScriptInvocation<'_>) -> Result<T> {
        let mut connection = self.connect().await?;
        let answer = script.invoke_async(&mut connection).await;
        if answer.is_err()
            && let Ok(mut connection) = self.connection.try_lock()
        {
            *connection = None;
        }
        answer.map_err(unavailable)
    }

    /// Concurrent requests share one attempt. Otherwise a slow server gets a new connection for each.
    async fn connect(&self) -> Result<MultiplexedConnection> {
        let Ok(mut slot) = self.connection.try_lock() else {
            return self.connection.lock().await.clone().ok_or(Error::new(ErrorKind::Unavailable, "cannot connect"));
        };
        if let Some(connection) = &*slot {
            return Ok(connection.clone());
        }
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(self.patience))
            .set_response_timeout(Some(self.patience));
        let connected = self.client.get_multiplexed_async_connection_with_config(&config).await;
        Ok(slot.insert(connected.map_err(unavailable)?).clone())
    }
}

fn unavailable(error: RedisError) -> Error {
    Error::new(ErrorKind::Unavailable, error.to_string())
}

/// Extends the life of a key that has this value.
pub(super) fn extend_own() -> Script {
    Script::new("return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0")
}

/// Deletes a key that has this value.
pub(super) fn delete_own() -> Script {
    Script::new("return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0")
}

/// A ttl as Redis takes it.
pub(super) fn millis(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)
}
