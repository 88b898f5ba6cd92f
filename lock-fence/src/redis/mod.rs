use std::fmt;
use std::future::ready;
use std::mem::take;

use lock_core::Lease;
use lock_core::internal::Lazy;
use redis::aio::ConnectionLike;
use redis::{Arg, Cmd, FromRedisValue, Pipeline, RedisFuture, Script, Value, from_redis_value};

use crate::error::{Error, Result};
use crate::holder::Holder;

static SCRIPT: Lazy<Script> = Lazy::new(|| Script::new(include_str!("fence.lua")));

/// The maximum length of one command, including its name. Lua's `unpack` fails at about 8,000 values. The length is
/// checked before the script runs, because a failure in the script would leave the earlier commands applied.
const MAX_WORDS: usize = 7900;

/// A fence around Redis keys. The field `token` of a hash stores the token, and the hash may also contain data.
///
/// Commands run in a Lua script, so [its rules](https://redis.io/docs/latest/develop/programmability/lua-api/) apply:
/// they cannot block, responses have their RESP2 form, and integer responses above 2^53 are rounded. In a cluster, all
/// keys need the same hash tag.
///
/// ```no_run
/// # use redis::aio::MultiplexedConnection;
/// # async fn example(connection: MultiplexedConnection, locks: lock_core::LockClient)
/// # -> Result<(), Box<dyn std::error::Error>> {
/// let guard = locks.lock("order/4711").acquire().await?;
/// let fence = lock_fence::RedisFence::enter_for_lock(&connection, "fence:", &guard).await?;
/// let (status,): (Option<String>,) = fence.read(redis::pipe().hget("order/4711", "status")).await?;
/// if status.is_none() {
///     fence.write::<()>(redis::pipe().hset("order/4711", "status", "new").rpush("unpaid", 4711)).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct RedisFence<C> {
    connection: C,
    key: String,
    holder: Holder,
}

impl<C: ConnectionLike + Clone> RedisFence<C> {
    /// Enters the fence of the lease's lock: the hash whose key is `prefix` followed by the lock's name. If the server
    /// also stores the locks, choose a prefix that differs from the prefix of the lock keys. In a cluster, the lock's
    /// name must contain the same hash tag as the keys of the data.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// As for [`enter`](Self::enter).
    pub async fn enter_for_lock(connection: &C, prefix: &str, lease: &Lease) -> Result<Self> {
        Self::enter_as(connection, format!("{prefix}{}", lease.name()), Holder::for_lock(lease)).await
    }

    /// Records the lease's token in the hash `key`, so that earlier holders are rejected from now on.
    ///
    /// **All holders must use the same lock.** For a fence per lock, use [`enter_for_lock`](Self::enter_for_lock).
    ///
    /// The fence lasts only as long as the hash, which must not expire or be evicted. The token survives a crash of the
    /// server only with `appendonly yes` and `appendfsync always`. It survives a failover only if the replica has
    /// received it.
    ///
    /// # Errors
    ///
    /// - [`Error::Stale`] if a later holder has entered.
    /// - [`Error::InvalidRecord`] if the field `token` contains other data.
    /// - [`Error::Store`] if the request fails, or the key is not a hash.
    ///
    /// # Cancel safety
    ///
    /// The token may or may not have been recorded. Entering again is safe.
    pub async fn enter(connection: &C, key: impl Into<String>, lease: &Lease) -> Result<Self> {
        let (key, holder) = Holder::in_record(lease, key);
        Self::enter_as(connection, key, holder).await
    }

    async fn enter_as(connection: &C, key: String, holder: Holder) -> Result<Self> {
        let fence = Self { connection: connection.clone(), key, holder };
        fence.run(&Pipeline::new()).await?;
        Ok(fence)
    }

    /// Runs `commands` atomically with the check of the token, and returns their responses as [`Pipeline::query_async`]
    /// does. The commands must be read-only. The fence does not verify that they are.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter). Also:
    ///
    /// - [`Error::Unsupported`] if a command has more than 7,900 arguments, or would overwrite the token: a `SET` of
    ///   the fence's key, or an `HSET` of its field `token`. In that case, none of the commands has run.
    /// - [`Error::Store`] if a command fails, even with [`Pipeline::ignore_errors`], or if the responses cannot be
    ///   converted to `T`.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn read<T: FromRedisValue>(&self, commands: &Pipeline) -> Result<T> {
        let mut responses = Responses(self.run(commands).await?);
        commands.query_async(&mut responses).await.map_err(Error::store)
    }

    /// Applies `commands` atomically with the check of the token, and returns their responses as
    /// [`Pipeline::query_async`] does. If they delete the hash, the fence recreates it with the token.
    ///
    /// Redis has no rollback: if a command fails, the earlier ones remain applied, and the later ones are skipped.
    ///
    /// # Errors
    ///
    /// As for [`read`](Self::read), and [`Error::ReadOnly`] if the lock is shared.
    ///
    /// # Cancel safety
    ///
    /// The commands may still take effect, but not after a later holder has entered.
    pub async fn write<T: FromRedisValue>(&self, commands: &Pipeline) -> Result<T> {
        self.holder.check_may_write()?;
        self.read(commands).await
    }

    /// Returns the command's name and arguments. Refuses a command that the script cannot run, or that would overwrite
    /// the token.
    fn words<'a>(&self, command: &'a Cmd) -> Result<Vec<&'a [u8]>> {
        let refuse = |reason: &str| Err(Error::Unsupported(format!("a fenced Redis command {reason}")));
        let mut words = Vec::new();
        for argument in command.args_iter() {
            let Arg::Simple(word) = argument else { return refuse("needs an explicit cursor") };
            words.push(word);
        }
        if words.len() > MAX_WORDS {
            return refuse(&format!("can have at most {MAX_WORDS} arguments: split it"));
        }
        if let [name, key, arguments @ ..] = &words[..]
            && *key == self.key.as_bytes()
        {
            match &name.to_ascii_uppercase()[..] {
                b"SET" | b"SETEX" | b"PSETEX" | b"MSET" => {
                    return refuse("cannot replace the hash that stores the token: enter the fence with another key");
                }
                b"HSET" | b"HMSET" if arguments.iter().step_by(2).any(|field| field == b"token") => {
                    return refuse("cannot set the field \"token\", which belongs to the fence");
                }
                _ => {}
            }
        }
        Ok(words)
    }

    async fn run(&self, commands: &Pipeline) -> Result<Vec<Value>> {
        let mut script = SCRIPT.key(&self.key);
        script.arg(self.holder.token.as_u64()).arg(if self.holder.is_reader { "reader" } else { "writer" });
        for command in commands.cmd_iter() {
            let words = self.words(command)?;
            script.arg(words.len()).arg(words);
        }
        let response = script.invoke_async(&mut self.connection.clone()).await;
        let (outcome, value): (String, Value) = response.map_err(Error::store)?;
        match (outcome.as_str(), value) {
            ("ok", Value::Array(responses)) => Ok(responses),
            ("stale", newer) => {
                let newer: String = from_redis_value(newer).map_err(Error::store)?;
                Err(self.holder.stale(newer.parse().map_err(Error::store)?))
            }
            _ => Err(Error::not_a_token(format_args!("the field \"token\" of the Redis hash {:?}", self.key))),
        }
    }
}

impl<C> fmt::Debug for RedisFence<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisFence").field("key", &self.key).field("holder", &self.holder).finish_non_exhaustive()
    }
}

/// A fake connection that replays the script's responses to the caller's pipeline. The pipeline has to convert them,
/// because only it knows which responses the caller ignores.
struct Responses(Vec<Value>);

impl ConnectionLike for Responses {
    fn req_packed_command<'a>(&'a mut self, _: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(ready(Ok(Value::Array(take(&mut self.0)))))
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        _: usize,
        _: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        let responses = take(&mut self.0);
        Box::pin(ready(Ok(if pipeline.is_transaction() { vec![Value::Array(responses)] } else { responses })))
    }

    fn get_db(&self) -> i64 {
        0
    }
}
