use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Holder,
    LockName, Release, Result, Scope, async_trait,
};
use redis::{Script, ScriptInvocation};

use crate::baselines::instance::{Instance, delete_own, extend_own, millis};

/// Redlock as it was published: a client holds the lock if it has stored the same random value on a majority of the
/// servers. The algorithm has no fencing tokens, so this baseline uses the client's wall-clock time as the token.
#[derive(Debug)]
pub(super) struct ClassicRedlock {
    servers: Vec<Instance>,
}

impl ClassicRedlock {
    pub(super) fn new(servers: Vec<Instance>) -> Self {
        // The algorithm calls for a short timeout, so that a server that is down does not delay the others.
        let timeout = Duration::from_millis(50);
        Self { servers: servers.into_iter().map(|server| server.with_timeout(timeout)).collect() }
    }

    /// Runs `script` on all servers, and returns whether a majority returned true. Fails unless a majority responds.
    async fn majority_agrees(&self, script: &ScriptInvocation<'_>) -> Result<bool> {
        let responses = join_all(self.servers.iter().map(|server| server.run::<bool>(script))).await;
        let accepted = responses.iter().filter(|response| matches!(response, Ok(true))).count();
        let rejected = responses.iter().filter(|response| matches!(response, Ok(false))).count();
        if accepted > self.servers.len() / 2 {
            Ok(true)
        } else if accepted + rejected > self.servers.len() / 2 {
            Ok(false)
        } else {
            Err(Error::new(ErrorKind::Unavailable, "no quorum: a majority of the servers did not respond"))
        }
    }
}

/// Subtracts the published algorithm's allowance for clock drift: 1% of the TTL, and 2 ms.
fn subtract_drift(ttl: Duration) -> Duration {
    ttl.saturating_sub(ttl / 100 + Duration::from_millis(2))
}

/// Returns a fencing token whose value is the client's wall-clock time in microseconds.
pub(super) fn timestamp_token() -> Result<FencingToken> {
    let now = Clock::wall().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    FencingToken::new(u64::try_from(now.as_micros()).unwrap_or(u64::MAX))
}

fn key(name: &LockName) -> String {
    format!("lock:{name}")
}

#[async_trait]
impl Backend for ClassicRedlock {
    fn capabilities(&self) -> Capabilities {
        Capabilities::new(
            Scope::Network,
            "the servers keep their data (no restart, flush or eviction), no server's clock is set forward, and \
             the clients' clocks agree",
        )
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let script = Script::new("return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) and 1 or 0");
        let owner = claim.owner.to_string();
        let key = key(&claim.name);
        match self.majority_agrees(script.key(&key).arg(&owner).arg(millis(claim.ttl))).await {
            Ok(true) => Ok(Attempt::Granted(Grant::new(timestamp_token()?, subtract_drift(claim.ttl)))),
            // Without a majority, release the lock on the servers that granted it.
            refused_or_failed => {
                let _ = self.majority_agrees(delete_own().key(&key).arg(&owner)).await;
                refused_or_failed?;
                Ok(Attempt::Contended(Contention::new()))
            }
        }
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let owner = claim.owner.to_string();
        let key = key(&claim.name);
        let is_ours = self.majority_agrees(extend_own().key(key).arg(owner).arg(millis(claim.ttl))).await?;
        Ok(if is_ours { Extension::extended(subtract_drift(claim.ttl)) } else { Extension::Lost })
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let owner = claim.owner.to_string();
        let key = key(&claim.name);
        let was_ours = self.majority_agrees(delete_own().key(key).arg(owner)).await?;
        Ok(if was_ours { Release::Released } else { Release::NotHeld })
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let script = Script::new("return redis.call('GET', KEYS[1])");
        let key = key(name);
        let get_owner = script.key(&key);
        let responses = join_all(self.servers.iter().map(|server| server.run::<Option<String>>(&get_owner))).await;
        let owners: Vec<String> = responses.into_iter().filter_map(Result::unwrap_or_default).collect();
        let has_majority =
            |owner: &&String| owners.iter().filter(|other| other == owner).count() > self.servers.len() / 2;
        Ok(owners.iter().find(has_majority).map(|owner| Holder::new(name.clone(), owner)))
    }
}
