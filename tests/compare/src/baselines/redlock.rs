use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Holder,
    LockName, Release, Result, Scope, async_trait,
};
use redis::{Script, ScriptInvocation};

use crate::baselines::instance::{Instance, delete_own, extend_own, millis};

/// Redlock as it was published: the same random value on a majority of servers. It has no tokens, so the time serves as
/// one.
#[derive(Debug)]
pub(super) struct ClassicRedlock(Vec<Instance>);

impl ClassicRedlock {
    pub(super) fn new(servers: Vec<Instance>) -> Self {
        // Short, as it was published: a server that is down should not delay the others.
        Self(servers.into_iter().map(|server| server.with_patience(Duration::from_millis(50))).collect())
    }

    /// Whether a majority of the servers says yes, if one has answered.
    async fn agrees(&self, script: &ScriptInvocation<'_>) -> Result<bool> {
        let answers = join_all(self.0.iter().map(|server| server.runs::<bool>(script))).await;
        let yes = answers.iter().filter(|answer| matches!(answer, Ok(true))).count();
        let no = answers.iter().filter(|answer| matches!(answer, Ok(false))).count();
        if yes > self.0.len() / 2 {
            Ok(true)
        } else if yes + no > self.0.len() / 2 {
            Ok(false)
        } else {
            Err(Error::new(ErrorKind::Unavailable, "no quorum: a majority of the servers did not respond"))
        }
    }
}

/// What is left of a ttl when the clocks' drift is taken off, as it was published.
fn less_drift(ttl: Duration) -> Duration {
    ttl.saturating_sub(ttl / 100 + Duration::from_millis(2))
}

/// Returns the client's time in microseconds.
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
        let (owner, key) = (claim.owner.to_string(), key(&claim.name));
        match self.agrees(script.key(&key).arg(&owner).arg(millis(claim.ttl))).await {
            Ok(true) => Ok(Attempt::Granted(Grant::new(timestamp_token()?, less_drift(claim.ttl)))),
            // Without a majority it gives back what it got.
            refused => {
                let _ = self.agrees(delete_own().key(&key).arg(&owner)).await;
                refused.map(|_| Attempt::Contended(Contention::new()))
            }
        }
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let (owner, key) = (claim.owner.to_string(), key(&claim.name));
        let is_ours = self.agrees(extend_own().key(key).arg(owner).arg(millis(claim.ttl))).await?;
        Ok(if is_ours { Extension::extended(less_drift(claim.ttl)) } else { Extension::Lost })
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let (owner, key) = (claim.owner.to_string(), key(&claim.name));
        let was_ours = self.agrees(delete_own().key(key).arg(owner)).await?;
        Ok(if was_ours { Release::Released } else { Release::NotHeld })
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let script = Script::new("return redis.call('GET', KEYS[1])");
        let key = key(name);
        let asking =
            self.0.iter().map(|server| async { server.runs::<Option<String>>(&script.key(&key)).await.ok().flatten() });
        let owners: Vec<String> = join_all(asking).await.into_iter().flatten().collect();
        let has_majority = |owner: &&String| owners.iter().filter(|other| other == owner).count() > self.0.len() / 2;
        Ok(owners.iter().find(has_majority).map(|owner| Holder::new(name.clone(), owner)))
    }
}
