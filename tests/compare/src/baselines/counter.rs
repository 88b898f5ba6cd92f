use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Contention, Extension, FencingToken, Grant, Holder, LockName, Release,
    Result, Scope, async_trait,
};
use redis::Script;

use crate::baselines::instance::{Instance, delete_own, extend_own, millis};

/// `SET NX PX`, and a counter beside the lock for the token.
#[derive(Debug)]
pub(super) struct CounterBackend(Instance);

impl CounterBackend {
    pub(super) fn new(server: Instance) -> Self {
        Self(server)
    }
}

/// The key of a lock, and that of its counter.
fn keys(name: &LockName) -> [String; 2] {
    [format!("lock:{name}"), format!("counter:{name}")]
}

#[async_trait]
impl Backend for CounterBackend {
    fn capabilities(&self) -> Capabilities {
        Capabilities::new(
            Scope::Network,
            "the server keeps its data (no restart, failover, flush or eviction), and its clock is not set forward",
        )
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let script = Script::new(
            "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return {1, redis.call('INCR', KEYS[2])} end
             return {0, redis.call('PTTL', KEYS[1])}",
        );
        let owner = claim.owner.to_string();
        let (is_ours, number): (bool, i64) =
            self.0.runs(script.key(&keys(&claim.name)).arg(owner).arg(millis(claim.ttl))).await?;
        let number = u64::try_from(number).unwrap_or_default();
        Ok(if is_ours {
            Attempt::Granted(Grant::new(FencingToken::new(number)?, claim.ttl))
        } else {
            Attempt::Contended(Contention::new().with_retry_after(Duration::from_millis(number)))
        })
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let (owner, [lock, _]) = (claim.owner.to_string(), keys(&claim.name));
        let is_ours: bool = self.0.runs(extend_own().key(lock).arg(owner).arg(millis(claim.ttl))).await?;
        Ok(if is_ours { Extension::extended(claim.ttl) } else { Extension::Lost })
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let (owner, [lock, _]) = (claim.owner.to_string(), keys(&claim.name));
        let was_ours: bool = self.0.runs(delete_own().key(lock).arg(owner)).await?;
        Ok(if was_ours { Release::Released } else { Release::NotHeld })
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let script = Script::new("return {redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]) or 0}");
        let (owner, token): (Option<String>, u64) = self.0.runs(&script.key(&keys(name))).await?;
        Ok(owner.map(|owner| {
            let holder = Holder::new(name.clone(), owner);
            FencingToken::new(token).map_or(holder.clone(), |token| holder.with_token(token))
        }))
    }
}
