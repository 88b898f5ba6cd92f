//! A call does more than it is asked, or gives a false answer where the truth is an error.
use lock_core::{
    Attempt, Backend, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Holder, LockName, Page,
    Release, Result, Watching, async_trait,
};

use crate::mutant::{Flaw, mutants};
use crate::remote::Remote;

mutants! {
    ReportsContentionAsAnError: "10_honest_errors::contention_is_an_answer",
    ReportsWhatIsGoneAsAnError: "10_honest_errors::what_is_gone_is_an_answer",
    PromisesAListing: "10_honest_errors::what_the_backend_cannot_do_is_unsupported",
    ReportsUnknownAsGranted: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    ReportsUnknownAsContended: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    DeniesAnyEffect: "10_honest_errors::a_call_that_is_said_to_have_done_nothing_did_nothing",
    ReportsUnknownAsLost: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    ReportsUnknownAsNotHeld: "10_honest_errors::a_call_without_an_answer_is_neither_yes_nor_no",
    ListsNothingWhenUnknown: "10_honest_errors::a_listing_without_an_answer_is_not_empty",
    ReportsUnknownAsNotHeldToTheOperator:
        "10_honest_errors::taking_a_lock_away_without_an_answer_is_neither_yes_nor_no",
    KeepsASilentConnection: "client_outage::a_connection_that_fell_silent_is_replaced",
}

/// The service answers with an error, and that is handed on.
#[derive(Clone, Default)]
struct ReportsContentionAsAnError;

#[async_trait]
impl Flaw for ReportsContentionAsAnError {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        match sound.try_acquire(claim).await? {
            Attempt::Contended(_) => Err(Error::new(ErrorKind::Unavailable, "the record exists already")),
            granted => Ok(granted),
        }
    }
}

/// The service answers with an error, and that is handed on.
#[derive(Clone, Default)]
struct ReportsWhatIsGoneAsAnError;

#[async_trait]
impl Flaw for ReportsWhatIsGoneAsAnError {
    async fn extend(&self, sound: &Remote, claim: &Claim) -> Result<Extension> {
        match sound.extend(claim).await? {
            Extension::Lost => Err(Error::new(ErrorKind::Unexpected, "there is no such record")),
            extended => Ok(extended),
        }
    }
}

/// Its capabilities are copied from another backend.
#[derive(Clone, Default)]
struct PromisesAListing;

#[async_trait]
impl Flaw for PromisesAListing {
    async fn list(&self, _: &Remote, _: &str, _: Option<&LockName>) -> Result<Page<Holder>> {
        Err(Error::new(ErrorKind::Unsupported, "this service lists no locks"))
    }
}

/// What the service was asked has surely been done.
#[derive(Clone, Default)]
struct ReportsUnknownAsGranted;

#[async_trait]
impl Flaw for ReportsUnknownAsGranted {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        match sound.try_acquire(claim).await {
            Err(_) => Ok(Attempt::Granted(Grant::new(FencingToken::new(1 << 40)?, claim.ttl))),
            answer => answer,
        }
    }
}

/// No yes is taken for a no.
#[derive(Clone, Default)]
struct ReportsUnknownAsContended;

#[async_trait]
impl Flaw for ReportsUnknownAsContended {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        Ok(sound.try_acquire(claim).await.unwrap_or_else(|_| Attempt::Contended(Contention::new())))
    }
}

/// What has not been answered has not been done.
#[derive(Clone, Default)]
struct DeniesAnyEffect;

#[async_trait]
impl Flaw for DeniesAnyEffect {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        sound.try_acquire(claim).await.map_err(Error::without_effect)
    }
}

/// It gives up a session that can't be reached.
#[derive(Clone, Default)]
struct ReportsUnknownAsLost;

#[async_trait]
impl Flaw for ReportsUnknownAsLost {
    async fn extend(&self, sound: &Remote, claim: &Claim) -> Result<Extension> {
        Ok(sound.extend(claim).await.unwrap_or(Extension::Lost))
    }
}

/// It leaves what can't be released to its ttl, and tells nobody.
#[derive(Clone, Default)]
struct ReportsUnknownAsNotHeld;

#[async_trait]
impl Flaw for ReportsUnknownAsNotHeld {
    async fn release(&self, sound: &Remote, claim: &Claim) -> Result<Release> {
        Ok(sound.release(claim).await.unwrap_or(Release::NotHeld))
    }
}

/// It reads no answer as an empty one.
#[derive(Clone, Default)]
struct ListsNothingWhenUnknown;

#[async_trait]
impl Flaw for ListsNothingWhenUnknown {
    async fn list(&self, sound: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        Ok(sound.list(prefix, after).await.unwrap_or_else(|_| Page::last(Vec::new())))
    }
}

/// It assumes that what was not deleted was not there.
#[derive(Clone, Default)]
struct ReportsUnknownAsNotHeldToTheOperator;

#[async_trait]
impl Flaw for ReportsUnknownAsNotHeldToTheOperator {
    async fn force_release(&self, sound: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        Ok(sound.force_release(name, only).await.unwrap_or(Release::NotHeld))
    }
}

/// It believes in its connection until somebody closes it.
#[derive(Clone, Default)]
struct KeepsASilentConnection;

#[async_trait]
impl Flaw for KeepsASilentConnection {
    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        sound.without_redialling().try_acquire(claim).await
    }

    async fn extend(&self, sound: &Remote, claim: &Claim) -> Result<Extension> {
        sound.without_redialling().extend(claim).await
    }

    async fn release(&self, sound: &Remote, claim: &Claim) -> Result<Release> {
        sound.without_redialling().release(claim).await
    }

    async fn watch(&self, sound: &Remote, claim: &Claim, what: Watching) {
        sound.without_redialling().watch(claim, what).await;
    }
}
