//! Fencing tokens do not increase strictly, or the backend reports a wrong one.
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lock_conformance::Service;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Contention, Extension, FencingToken, Holder, LockName, OwnerId, Release,
    Restart, Result, async_trait,
};

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    ReturnsAConstantToken: "8_tokens::tokens_rise_from_grant_to_grant",
    CountsInEachClient: "8_tokens::tokens_rise_from_grant_to_grant",
    LosesTheCounterOnExpiry: "8_tokens::tokens_rise_when_a_lease_ran_out",
    LosesTheCounterOnAForceRelease: "8_tokens::tokens_rise_when_a_lock_was_taken_away",
    ReusesAnOwnersToken: "8_tokens::tokens_rise_when_a_claim_comes_back_after_its_end",
    UsesTheLatestRevisionAsTheToken: "8_tokens::extending_keeps_the_token",
    IgnoresTheTokenSeen: "8_tokens::a_grant_is_above_the_highest_token_seen",
    ForgetsTheTokenSeen: "8_tokens::a_grant_is_above_the_highest_token_seen",
    ShowsTheNextToken: "8_tokens::the_holder_is_shown_with_its_token",
    RefusesWithTheNextToken: "8_tokens::a_refusal_tells_of_no_token_that_nobody_was_granted",
    ResetsTheCounterOnARestart: "8_tokens::tokens_rise_over_a_restart",
}

/// Changes the fencing token if the attempt was granted.
fn with_token(attempt: Attempt, token: impl FnOnce(u64) -> u64) -> Result<Attempt> {
    Ok(match attempt {
        Attempt::Granted(mut grant) => {
            grant.token = FencingToken::new(token(grant.token.as_u64()))?;
            Attempt::Granted(grant)
        }
        contended => contended,
    })
}

/// The trait requires a token, and the service provides none.
#[derive(Clone, Default)]
struct ReturnsAConstantToken;

#[async_trait]
impl Flaw for ReturnsAConstantToken {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        with_token(remote.try_acquire(claim).await?, |_| 1)
    }
}

/// Each instance has its own counter.
#[derive(Clone, Default)]
struct CountsInEachClient {
    tokens: SharedState<HashMap<OwnerId, u64>>,
}

#[async_trait]
impl Flaw for CountsInEachClient {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        let mut counted = self.tokens.lock();
        let next = counted.len() as u64 + 1;
        with_token(attempt, |_| *counted.entry(claim.owner).or_insert(next))
    }
}

/// One counter per name, which can be lost.
#[derive(Clone, Default)]
struct Counters {
    by_name: SharedState<HashMap<LockName, Counter>>,
}

#[derive(Clone, Default)]
struct Counter {
    owner: Option<OwnerId>,
    count: u64,
    outlives_its_grant: bool,
}

impl Counters {
    /// Returns the number of owners that the name has had. The count may be lost when a grant ends.
    fn token_for(&self, claim: &Claim, outlives_its_grant: bool) -> u64 {
        let mut counters = self.by_name.lock();
        let counter = counters.entry(claim.name.clone()).or_default();
        if counter.owner != Some(claim.owner) {
            let before = if counter.outlives_its_grant { counter.count } else { 0 };
            *counter = Counter { owner: Some(claim.owner), count: before + 1, outlives_its_grant };
        }
        counter.count
    }

    /// Sets whether the name's counter outlives the current grant.
    fn set(&self, name: &LockName, outlives_its_grant: bool) {
        self.by_name.lock().entry(name.clone()).or_default().outlives_its_grant = outlives_its_grant;
    }
}

/// The counter is part of the lock's record. It survives a release, but not the record's expiry.
#[derive(Clone, Default)]
struct LosesTheCounterOnExpiry {
    counters: Counters,
}

#[async_trait]
impl Flaw for LosesTheCounterOnExpiry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        with_token(remote.try_acquire(claim).await?, |_| self.counters.token_for(claim, false))
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        self.counters.set(&claim.name, true);
        remote.release(claim).await
    }

    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.counters.set(name, true);
        remote.force_release(name, only).await
    }
}

/// The counter is part of the lock's record, which a force-release deletes.
#[derive(Clone, Default)]
struct LosesTheCounterOnAForceRelease {
    counters: Counters,
}

#[async_trait]
impl Flaw for LosesTheCounterOnAForceRelease {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        with_token(remote.try_acquire(claim).await?, |_| self.counters.token_for(claim, true))
    }

    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.counters.set(name, false);
        remote.force_release(name, only).await
    }
}

/// It uses the record's latest revision instead of its first, so each extension increases the token.
#[derive(Clone, Default)]
struct UsesTheLatestRevisionAsTheToken {
    extensions: Arc<AtomicU64>,
}

#[async_trait]
impl Flaw for UsesTheLatestRevisionAsTheToken {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        with_token(remote.try_acquire(claim).await?, |token| token + self.extensions.load(Ordering::Relaxed))
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        self.extensions.fetch_add(1, Ordering::Relaxed);
        remote.extend(claim).await
    }
}

/// It increments its counter, and ignores the claim's `above`.
#[derive(Clone, Default)]
struct IgnoresTheTokenSeen;

#[async_trait]
impl Flaw for IgnoresTheTokenSeen {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let mut claim = claim.clone();
        claim.above = None;
        remote.try_acquire(&claim).await
    }
}

/// It returns a token greater than the claim's `above`, but does not advance its counter to that token.
#[derive(Clone, Default)]
struct ForgetsTheTokenSeen;

#[async_trait]
impl Flaw for ForgetsTheTokenSeen {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let seen = claim.above.map_or(0, FencingToken::as_u64);
        with_token(IgnoresTheTokenSeen.try_acquire(remote, claim).await?, |token| token.max(seen + 1))
    }
}

/// It recognizes a previous owner, and returns the same token again.
#[derive(Clone, Default)]
struct ReusesAnOwnersToken {
    tokens: SharedState<HashMap<OwnerId, u64>>,
}

#[async_trait]
impl Flaw for ReusesAnOwnersToken {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        with_token(remote.try_acquire(claim).await?, |token| *self.tokens.lock().entry(claim.owner).or_insert(token))
    }
}

/// It reports the counter, which is already at the next token.
#[derive(Clone, Default)]
struct RefusesWithTheNextToken;

#[async_trait]
impl Flaw for RefusesWithTheNextToken {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let mut attempt = remote.try_acquire(claim).await?;
        if let Attempt::Contended(Contention { token: Some(token), .. }) = &mut attempt {
            *token = FencingToken::new(token.as_u64() + 1)?;
        }
        Ok(attempt)
    }
}

/// It shows the counter, which is already at the next token.
#[derive(Clone, Default)]
struct ShowsTheNextToken;

#[async_trait]
impl Flaw for ShowsTheNextToken {
    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let mut holder = remote.inspect(name).await?;
        if let Some(Holder { token: Some(token), .. }) = &mut holder {
            *token = FencingToken::new(token.as_u64() + 1)?;
        }
        Ok(holder)
    }
}

/// The counter is not persisted, although the capabilities declare that it is.
#[derive(Clone, Default)]
struct ResetsTheCounterOnARestart {
    last: Arc<AtomicU64>,
    before_the_restart: Arc<AtomicU64>,
}

#[async_trait]
impl Flaw for ResetsTheCounterOnARestart {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.restart = Restart::Tokens;
        capabilities
    }

    fn configure_service(&self, service: Service) -> Service {
        let flaw = self.clone();
        service.with_restart(move || {
            flaw.before_the_restart.store(flaw.last.load(Ordering::Relaxed), Ordering::Relaxed);
            async {}
        })
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        with_token(remote.try_acquire(claim).await?, |token| {
            self.last.fetch_max(token, Ordering::Relaxed);
            token.saturating_sub(self.before_the_restart.load(Ordering::Relaxed)).max(1)
        })
    }
}
