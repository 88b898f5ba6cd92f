use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Contention, Extension, FencingToken, Grant, Holder, LockName, Release,
    Result, Scope, async_trait,
};
use redis::Script;

use crate::baselines::instance::{Instance, delete_own, extend_own, millis};

/// A lock that uses `SET NX PX`, with a separate counter key for the fencing token.
#[derive(Debug)]
pub(super) struct CounterBackend {
    server: Instance,
}

impl CounterBackend {
    pub(super) fn new(server: Instance) -> Self {
        Self { server }
    }
}

fn lock_key(name: &LockName) -> String {
    format!("lock:{name}")
}

/// Returns the key of a lock, followed by the key of its token counter.
fn keys(name: &LockName) -> [String; 2] {
    [lock_key(name), format!("counter:{name}")]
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
        // The script returns the new token after a grant, and otherwise the holder's remaining TTL in milliseconds.
        let (is_ours, token_or_ttl): (bool, i64) =
            self.server.run(script.key(&keys(&claim.name)).arg(owner).arg(millis(claim.ttl))).await?;
        let token_or_ttl = u64::try_from(token_or_ttl).unwrap_or_default();
        Ok(if is_ours {
            Attempt::Granted(Grant::new(FencingToken::new(token_or_ttl)?, claim.ttl))
        } else {
            Attempt::Contended(Contention::new().with_retry_after(Duration::from_millis(token_or_ttl)))
        })
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let owner = claim.owner.to_string();
        let key = lock_key(&claim.name);
        let is_ours: bool = self.server.run(extend_own().key(key).arg(owner).arg(millis(claim.ttl))).await?;
        Ok(if is_ours { Extension::extended(claim.ttl) } else { Extension::Lost })
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let owner = claim.owner.to_string();
        let key = lock_key(&claim.name);
        let was_ours: bool = self.server.run(delete_own().key(key).arg(owner)).await?;
        Ok(if was_ours { Release::Released } else { Release::NotHeld })
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let script = Script::new("return {redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]) or 0}");
        let (owner, token): (Option<String>, u64) = self.server.run(&script.key(&keys(name))).await?;
        let Some(owner) = owner else { return Ok(None) };
        let mut holder = Holder::new(name.clone(), owner);
        if let Ok(token) = FencingToken::new(token) {
            holder = holder.with_token(token);
        }
        Ok(Some(holder))
    }
}
