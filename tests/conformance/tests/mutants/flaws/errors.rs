//! A call returns an error instead of a result, or a result although the outcome is unknown.
use lock_core::{
    Attempt, Backend, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Holder, LockName, Page,
    Release, Result, Watching, async_trait,
};

use crate::mutant::{Flaw, mutants};
use crate::remote::Remote;

mutants! {
    ReportsContentionAsAnError: "10_honest_errors::contention_is_an_answer",
    ReportsALossAsAnError: "10_honest_errors::what_is_gone_is_an_answer",
    DeclaresAnUnsupportedListing: "10_honest_errors::what_the_backend_cannot_do_is_unsupported",
    ReportsUnknownAsGranted: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    ReportsUnknownAsContended: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    DeniesAnyEffect: "10_honest_errors::a_call_that_is_said_to_have_done_nothing_did_nothing",
    ReportsUnknownAsLost: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    ReportsUnknownAsNotHeld: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    ListsNothingWhenUnknown: "10_honest_errors::a_listing_without_an_answer_is_not_empty",
    ReportsUnknownAsNotHeldToTheOperator:
        "10_honest_errors::taking_a_lock_away_without_an_answer_is_neither_yes_nor_no",
    KeepsAnUnresponsiveConnection: "client_outage::a_connection_that_fell_silent_is_replaced",
}

/// The service responds to a conflict with an error, and the backend passes it on.
#[derive(Clone, Default)]
struct ReportsContentionAsAnError;

#[async_trait]
impl Flaw for ReportsContentionAsAnError {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        match remote.try_acquire(claim).await? {
            Attempt::Contended(_) => Err(Error::new(ErrorKind::Unavailable, "the record exists already")),
            granted => Ok(granted),
        }
    }
}

/// The service responds to a missing record with an error, and the backend passes it on.
#[derive(Clone, Default)]
struct ReportsALossAsAnError;

#[async_trait]
impl Flaw for ReportsALossAsAnError {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        match remote.extend(claim).await? {
            Extension::Lost => Err(Error::new(ErrorKind::Unexpected, "there is no such record")),
            extended => Ok(extended),
        }
    }
}

/// Its capabilities are copied from another backend.
#[derive(Clone, Default)]
struct DeclaresAnUnsupportedListing;

#[async_trait]
impl Flaw for DeclaresAnUnsupportedListing {
    async fn list(&self, _: &Remote, _: &str, _: Option<&LockName>) -> Result<Page<Holder>> {
        Err(Error::new(ErrorKind::Unsupported, "this service lists no locks"))
    }
}

/// It assumes that every request that it sent has succeeded.
#[derive(Clone, Default)]
struct ReportsUnknownAsGranted;

#[async_trait]
impl Flaw for ReportsUnknownAsGranted {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        match remote.try_acquire(claim).await {
            Err(_) => Ok(Attempt::Granted(Grant::new(FencingToken::new(1 << 40)?, claim.ttl))),
            result => result,
        }
    }
}

/// It treats anything but a grant as a refusal.
#[derive(Clone, Default)]
struct ReportsUnknownAsContended;

#[async_trait]
impl Flaw for ReportsUnknownAsContended {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        Ok(remote.try_acquire(claim).await.unwrap_or_else(|_| Attempt::Contended(Contention::new())))
    }
}

/// It assumes that a request without a response had no effect.
#[derive(Clone, Default)]
struct DeniesAnyEffect;

#[async_trait]
impl Flaw for DeniesAnyEffect {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        remote.try_acquire(claim).await.map_err(Error::without_effect)
    }
}

/// It treats an unreachable session as expired.
#[derive(Clone, Default)]
struct ReportsUnknownAsLost;

#[async_trait]
impl Flaw for ReportsUnknownAsLost {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        Ok(remote.extend(claim).await.unwrap_or(Extension::Lost))
    }
}

/// After a failed release, it lets the grant expire and does not report the error.
#[derive(Clone, Default)]
struct ReportsUnknownAsNotHeld;

#[async_trait]
impl Flaw for ReportsUnknownAsNotHeld {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        Ok(remote.release(claim).await.unwrap_or(Release::NotHeld))
    }
}

/// It treats a missing response as an empty listing.
#[derive(Clone, Default)]
struct ListsNothingWhenUnknown;

#[async_trait]
impl Flaw for ListsNothingWhenUnknown {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        Ok(remote.list(prefix, after).await.unwrap_or_else(|_| Page::last(Vec::new())))
    }
}

/// It assumes that a record which it failed to delete did not exist.
#[derive(Clone, Default)]
struct ReportsUnknownAsNotHeldToTheOperator;

#[async_trait]
impl Flaw for ReportsUnknownAsNotHeldToTheOperator {
    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        Ok(remote.force_release(name, only).await.unwrap_or(Release::NotHeld))
    }
}

/// It has no liveness check, and uses a connection until the peer closes it.
#[derive(Clone, Default)]
struct KeepsAnUnresponsiveConnection;

#[async_trait]
impl Flaw for KeepsAnUnresponsiveConnection {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        remote.without_reconnects().try_acquire(claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        remote.without_reconnects().extend(claim).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        remote.without_reconnects().release(claim).await
    }

    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        remote.without_reconnects().watch(claim, what).await;
    }
}
