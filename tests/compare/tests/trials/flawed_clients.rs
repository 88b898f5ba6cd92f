//! Redis lock clients with one deliberate flaw each.
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Contention, Error, ErrorKind, ExpiryClock, Extension, FencingToken,
    Grant, Holder, LockClient, LockName, Release, Result, Scope, async_trait,
};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, Script};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

/// A lease counts from the response instead of from the request.
pub(crate) const DEADLINE_FROM_RESPONSE: &str = "deadline-from-response";

/// A release deletes the lock without checking its owner.
pub(crate) const UNCHECKED_RELEASE: &str = "unchecked-release";

/// Each client counts its own tokens.
pub(crate) const OWN_TOKENS: &str = "own-tokens";

/// Leases are extended and monitored on the application's thread, which can be blocked.
pub(crate) const ONE_THREAD: &str = "one-thread";

/// A lock expires by the wall clock of the client that requests it.
pub(crate) const CLIENT_CLOCK: &str = "client-clock";

const FLAWS: [&str; 5] = [CLIENT_CLOCK, DEADLINE_FROM_RESPONSE, UNCHECKED_RELEASE, OWN_TOKENS, ONE_THREAD];

/// With this variable, the test program is lock-compare, and the workers on `redis:` have the flaw that it names.
pub(crate) const FLAW_OF_REDIS: &str = "LOCK_TEST_FLAW_OF_REDIS";

/// Creates a client for `url`. The scheme selects its flaw, if any.
pub(crate) fn client(url: &str) -> Result<LockClient> {
    let url = match std::env::var(FLAW_OF_REDIS) {
        Ok(flaw) => url.replacen("redis", &flaw, 1),
        Err(_) => url.to_owned(),
    };
    if !FLAWS.iter().any(|flaw| url.starts_with(flaw)) {
        return lock_compare::client(&url);
    }
    let mut schemes = lock_compare::schemes();
    for flaw in [CLIENT_CLOCK, DEADLINE_FROM_RESPONSE, UNCHECKED_RELEASE, OWN_TOKENS] {
        schemes = schemes.with(flaw, move |url| {
            let mut settings = url.settings();
            let host = &settings.hosts()[0];
            settings.finish()?;
            Ok(Flawed::new(flaw, host.name(), host.port().unwrap()))
        });
    }
    match url.strip_prefix(ONE_THREAD) {
        Some(rest) => Ok(schemes.builder(format!("redis{rest}").as_str())?.on_runtime(Handle::current()).build()),
        None => Ok(schemes.builder(url.as_str())?.build()),
    }
}

#[derive(Debug)]
struct Flawed {
    flaw: &'static str,
    client: Client,
    connection: OnceCell<MultiplexedConnection>,
    tokens: AtomicU64,
}

impl Flawed {
    fn new(flaw: &'static str, host: &str, port: u16) -> Self {
        let client = Client::open((host, port)).unwrap();
        Self { flaw, client, connection: OnceCell::new(), tokens: AtomicU64::new(1) }
    }

    /// Runs a script with the keys of the lock and its token counter, and with the owner and the TTL as arguments.
    async fn run(&self, script: &str, claim: &Claim) -> Result<i64> {
        let unavailable = |error: redis::RedisError| Error::new(ErrorKind::Unavailable, error.to_string());
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(Duration::from_secs(20)));
        let connecting = || self.client.get_multiplexed_async_connection_with_config(&config);
        let mut connection = self.connection.get_or_try_init(connecting).await.map_err(unavailable)?.clone();
        let script = Script::new(script);
        let mut call = script.key(claim.name.as_str());
        let call = call.key(format!("{}/token", claim.name)).arg(claim.owner.to_string());
        call.arg(u64::try_from(claim.ttl.as_millis()).unwrap()).invoke_async(&mut connection).await.map_err(unavailable)
    }
}

#[async_trait]
impl Backend for Flawed {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(Scope::Network, "none: this backend is deliberately flawed");
        if self.flaw == CLIENT_CLOCK {
            capabilities.expiry_clock = ExpiryClock::Client;
        }
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        if self.flaw == CLIENT_CLOCK {
            let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
            let expiry = "redis.call('TIME')[1] + redis.call('TTL', KEYS[1]) + 1";
            self.run(&format!("return {expiry} < {now} and redis.call('DEL', KEYS[1]) or 0"), claim).await?;
        }
        let clock = Clock::system();
        let script =
            "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) and redis.call('INCR', KEYS[2]) or 0";
        let requested = clock.now();
        let mut token = self.run(script, claim).await?;
        if token == 0 {
            return Ok(Attempt::Contended(Contention::new().with_retry_after(Duration::from_millis(20))));
        }
        if self.flaw == OWN_TOKENS {
            token = self.tokens.fetch_add(1, Ordering::Relaxed).cast_signed();
        }
        // lock-core counts a lease from the request. Adding the round trip makes it count from the response.
        let late = if self.flaw == DEADLINE_FROM_RESPONSE { clock.now().since(requested) } else { Duration::ZERO };
        Ok(Attempt::Granted(Grant::new(FencingToken::new(token.cast_unsigned())?, claim.ttl + late)))
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let script = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0";
        Ok(if self.run(script, claim).await? == 1 { Extension::extended(claim.ttl) } else { Extension::Lost })
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let script = match self.flaw {
            UNCHECKED_RELEASE => "return redis.call('DEL', KEYS[1])",
            _ => "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0",
        };
        Ok(if self.run(script, claim).await? == 1 { Release::Released } else { Release::NotHeld })
    }

    async fn inspect(&self, _: &LockName) -> Result<Option<Holder>> {
        Err(Error::new(ErrorKind::Unsupported, "inspect is not implemented"))
    }
}
