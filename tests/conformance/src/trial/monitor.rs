//! Checks every call to the backend against the rules that hold in any case, on any machine.
//!
//! A case checks the results that it is about. It tolerates others, and does not see the calls that a `LockClient`
//! makes in the background. A fault could hide there, or behind a failure that a slow machine can explain.
use std::collections::HashMap;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Attempt, BootTime, Claim, Clock, ErrorKind, Extension, LockName, Mode, OwnerId, Release, Result};

use crate::trial::timing::{EARLIEST_RETRY, valid_until};

/// The errors that a case can provoke from a correct backend with an unusual claim.
const REJECTIONS: &[ErrorKind] =
    &[ErrorKind::Unsupported, ErrorKind::InvalidName, ErrorKind::InvalidConfig, ErrorKind::TokenRegression];

/// Observes the calls of one process's backend instances, and reports:
///
/// - a grant that ends before its deadline;
/// - two conflicting grants that are valid at the same time;
/// - an error of a kind that no case provokes.
///
/// A deadline counts from before the request, and is compared with the time after a response. A delay therefore never
/// causes a report.
pub(crate) struct Monitor {
    clock: Clock,
    state: Mutex<State>,
    report: Box<dyn Fn(String) + Send + Sync>,
}

#[derive(Default)]
struct State {
    /// For each lock, the claims that have requested it and have not sent a release.
    claims: HashMap<LockName, HashMap<OwnerId, OpenClaim>>,
    may_lose_grants: bool,
}

#[derive(Clone, Copy)]
struct OpenClaim {
    mode: Mode,
    /// The time until which its grant is guaranteed, if it has had one.
    deadline: Option<BootTime>,
}

impl Monitor {
    pub(crate) fn new(clock: Clock, report: impl Fn(String) + Send + Sync + 'static) -> Self {
        Self { clock, state: Mutex::default(), report: Box::new(report) }
    }

    /// Stops checking grants, because the case is about to do something that may end one early.
    pub(crate) fn allow_losses(&self) {
        let mut state = lock(&self.state);
        state.may_lose_grants = true;
        state.claims.clear();
    }

    pub(crate) async fn acquire(&self, claim: &Claim, call: impl Future<Output = Result<Attempt>>) -> Result<Attempt> {
        self.open(claim);
        let sent = self.clock.now();
        let attempt = self.other("try_acquire", REJECTIONS, call).await?;
        if let Attempt::Granted(grant) = &attempt {
            self.record_grant(claim, valid_until(sent, grant.ttl));
        }
        Ok(attempt)
    }

    pub(crate) async fn extend(
        &self,
        claim: &Claim,
        call: impl Future<Output = Result<Extension>>,
    ) -> Result<Extension> {
        let deadline = self.deadline(claim);
        let sent = self.clock.now();
        let extension = self.other("extend", allowed_errors(deadline), call).await?;
        match &extension {
            Extension::Extended { ttl, .. } => self.record_grant(claim, valid_until(sent, *ttl)),
            // The claim has no deadline any longer if a release was sent meanwhile, which may have arrived first.
            Extension::Lost if self.deadline(claim).is_some() => {
                self.check_loss(claim, deadline, "extend returned Lost");
            }
            Extension::Lost => {}
        }
        Ok(extension)
    }

    pub(crate) async fn release(&self, claim: &Claim, call: impl Future<Output = Result<Release>>) -> Result<Release> {
        let deadline = self.close(claim);
        let sent = self.clock.now();
        let release = self.other("release", allowed_errors(deadline), call).await?;
        // The second copy of a resent request finds no grant. A backend need not find out what a claim in doubt held.
        let may_have_resent = self.clock.now().since(sent) >= EARLIEST_RETRY;
        if release == Release::NotHeld && !may_have_resent && !claim.unsure {
            self.check_loss(claim, deadline, "release returned NotHeld");
        }
        Ok(release)
    }

    /// Makes a call, and checks only the kind of its error. Any call may return `Unavailable`.
    pub(crate) async fn other<T>(
        &self,
        operation: &str,
        allowed: &[ErrorKind],
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let result = call.await;
        if let Err(error) = &result
            && !allowed.contains(&error.kind())
            && !self.is_always_allowed(error.kind())
        {
            let kind = error.kind();
            (self.report)(format!("expected a result or Unavailable from {operation}, got error {kind:?}: {error}"));
        }
        result
    }

    fn is_always_allowed(&self, kind: ErrorKind) -> bool {
        match kind {
            ErrorKind::Unavailable => true,
            // A case may have closed the backend.
            ErrorKind::Closed => lock(&self.state).may_lose_grants,
            _ => false,
        }
    }

    fn open(&self, claim: &Claim) {
        let mut state = lock(&self.state);
        if !state.may_lose_grants {
            let claims = state.claims.entry(claim.name.clone()).or_default();
            claims.entry(claim.owner).or_insert(OpenClaim { mode: claim.mode, deadline: None });
        }
    }

    /// Forgets the claim, and returns its deadline.
    fn close(&self, claim: &Claim) -> Option<BootTime> {
        lock(&self.state).claims.get_mut(&claim.name)?.remove(&claim.owner)?.deadline
    }

    fn deadline(&self, claim: &Claim) -> Option<BootTime> {
        lock(&self.state).claims.get(&claim.name)?.get(&claim.owner)?.deadline
    }

    fn record_grant(&self, claim: &Claim, deadline: BootTime) {
        let mut state = lock(&self.state);
        let Some(claims) = state.claims.get_mut(&claim.name) else { return };
        let Some(granted) = claims.get_mut(&claim.owner) else { return };
        granted.deadline = granted.deadline.max(Some(deadline));

        let now = self.clock.now();
        for (owner, other) in claims {
            let overlap = remaining(other.deadline.min(Some(deadline)), now);
            if *owner != claim.owner && other.mode.conflicts_with(claim.mode) && !overlap.is_zero() {
                (self.report)(format!(
                    "two concurrent holders of {:?}: the grants of {owner} and {} are both valid for {overlap:?}",
                    claim.name, claim.owner
                ));
            }
        }
    }

    fn check_loss(&self, claim: &Claim, deadline: Option<BootTime>, result: &str) {
        let early = remaining(deadline, self.clock.now());
        if !early.is_zero() && !lock(&self.state).may_lose_grants {
            (self.report)(format!(
                "{result} {early:?} before the deadline of owner {} of {:?}, although no client released the lock",
                claim.owner, claim.name
            ));
        }
    }
}

/// A claim that has been granted is valid, so its later calls have no reason to be rejected.
fn allowed_errors(deadline: Option<BootTime>) -> &'static [ErrorKind] {
    if deadline.is_some() { &[] } else { REJECTIONS }
}

fn remaining(deadline: Option<BootTime>, now: BootTime) -> Duration {
    deadline.map_or(Duration::ZERO, |deadline| deadline.since(now))
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
