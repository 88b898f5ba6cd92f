//! Servers, claims and assertions that the tests share. A plain client is a Redis client without fencelock.
pub(crate) mod waiter;

use std::net::SocketAddr;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, ErrorKind, FencingToken, Finding, LockClient, Mode};
use lock_lab::{RedisCluster, SentinelGroup, Server, redis, redis_sentinel, soon};
pub(crate) use lock_matrix::until;
use lock_redis::{RedisBackend, RedisConfig};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, FromRedisValue};

/// Longer than any test takes.
pub(crate) const LONG: Duration = Duration::from_secs(600);

/// A lock on each of the three primaries of a cluster.
pub(crate) const NAMES: [&str; 3] = ["{f}", "{c}", "{a}"];

/// The slot of the hash tag `{b}`, which starts on the first primary.
pub(crate) const SLOT: u16 = 3300;

pub(crate) struct Redis {
    pub(crate) server: Server,
    plain: MultiplexedConnection,
}

impl Redis {
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    pub(crate) async fn start_with(args: &'static [&str]) -> Self {
        let server = Server::start(|port| redis(port).with_args(args)).await.unwrap();
        let plain = plain(server.address()).await;
        Self { server, plain }
    }

    /// Sends a command with a plain client. Its arguments are separated by spaces.
    pub(crate) async fn command<T: FromRedisValue>(&self, command: &str) -> T {
        self.query(&Vec::from_iter(command.split(' '))).await
    }

    /// Like `command`, for arguments that contain spaces.
    pub(crate) async fn query<T: FromRedisValue>(&self, words: &[&str]) -> T {
        Cmd::new().arg(words).query_async(&mut self.plain.clone()).await.unwrap()
    }

    /// Returns how often the server has executed `command`, for all clients together.
    pub(crate) async fn calls(&self, command: &str) -> u64 {
        self.calls_of_each(command).await[0]
    }

    /// Like [`calls`](Self::calls), for several commands at one instant. They are separated by spaces.
    pub(crate) async fn calls_of_each(&self, commands: &str) -> Vec<u64> {
        let stats: String = self.command("INFO commandstats").await;
        let count = |command| {
            let stats = stats.lines().find_map(|line| line.strip_prefix(&format!("cmdstat_{command}:calls=")));
            stats.map_or(0, |stats| stats.split(',').next().unwrap().parse().unwrap())
        };
        commands.split(' ').map(count).collect()
    }

    /// Returns how many clients are subscribed to `channel`.
    pub(crate) async fn subscribers(&self, channel: &str) -> u64 {
        let (_channel, count): (String, u64) = self.query(&["PUBSUB", "NUMSUB", channel]).await;
        count
    }

    pub(crate) async fn is_version(&self, prefix: &str) -> bool {
        self.command::<String>("INFO server").await.contains(&format!("redis_version:{prefix}"))
    }

    pub(crate) fn config(&self) -> RedisConfig {
        config(self.server.address())
    }

    pub(crate) fn backend(&self) -> RedisBackend {
        RedisBackend::new(self.config())
    }

    pub(crate) fn client(&self) -> LockClient {
        LockClient::new(self.backend())
    }
}

pub(crate) async fn plain(address: SocketAddr) -> MultiplexedConnection {
    let client = redis::Client::open(format!("redis://{address}")).unwrap();
    // A busy machine can exceed the default response timeout of 500 ms.
    let without_timeouts = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    client.get_multiplexed_async_connection_with_config(&without_timeouts).await.unwrap()
}

pub(crate) fn config(address: SocketAddr) -> RedisConfig {
    RedisConfig::new(address.ip().to_string(), address.port())
}

pub(crate) fn backend_at(url: &str) -> RedisBackend {
    RedisBackend::new(RedisConfig::from_url(&url.parse().unwrap()).unwrap())
}

/// Starts a group that does not fail over automatically.
pub(crate) async fn sentinel_group() -> SentinelGroup {
    soon(SentinelGroup::start(LONG, |setup, _| setup)).await.unwrap()
}

pub(crate) async fn sentinel_of(primary: &Redis, directives: &str) -> Server {
    let setup = |port| redis_sentinel(port, primary.server.address()).with_file("sentinel.conf", directives);
    Server::start(setup).await.unwrap()
}

pub(crate) async fn cluster(primaries: usize, replicas: usize) -> RedisCluster {
    soon(RedisCluster::start(primaries, replicas, |setup, _| setup)).await.unwrap()
}

pub(crate) async fn assert_fails(url: &str, kind: ErrorKind, message: &str) {
    let error = backend_at(url).try_acquire(&claim("a")).await.unwrap_err();
    assert_eq!((error.kind(), error.had_no_effect()), (kind, true), "{url}: {error}");
    assert!(error.to_string().contains(message) && !format!("{error:?}").contains("s3cret"), "{url}: {error:?}");
}

/// Returns the worst finding of a check.
pub(crate) fn finding<'a>(findings: &'a [Finding], check: &str) -> &'a Finding {
    let worst = findings.iter().filter(|finding| finding.check == check).max_by_key(|finding| finding.level);
    worst.unwrap_or_else(|| panic!("{check}: {findings:#?}"))
}

pub(crate) fn reader(name: &str) -> Claim {
    let mut claim = claim(name);
    claim.mode = Mode::Shared;
    claim
}

pub(crate) fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), LONG)
}

/// Asserts that the lock is granted, and returns its token.
pub(crate) async fn acquires(backend: &RedisBackend, claim: &Claim) -> FencingToken {
    match backend.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => grant.token,
        Attempt::Contended(contention) => panic!("{claim:?}: {contention:?}"),
    }
}

/// Asserts that an attempt to acquire a held lock is refused.
pub(crate) async fn assert_refused(backend: &RedisBackend, claim: &Claim) {
    let attempt = backend.try_acquire(claim).await.unwrap();
    assert!(matches!(attempt, Attempt::Contended(_)), "{claim:?}: {attempt:?}");
}
