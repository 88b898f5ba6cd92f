//! Reading a lock or a listing returns wrong data, or changes the lock.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Extension, Grant, Holder, LockName, Page, Release, Result, async_trait};
use tokio::time::Instant;

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    ShowsTheKeyForTheName: "looking::a_holder_is_shown_with_what_it_said_of_itself",
    ExtendsOnInspect: "looking::what_is_left_is_shown_and_falls",
    HasAnUndeclaredMaximumTtl: "looking::what_is_left_of_the_longest_ttl_is_shown",
    ShowsTheOriginalExpiry: "looking::what_is_left_after_an_extension_is_shown",
    ListsAllLocks: "looking::held_locks_are_listed_in_the_order_of_their_names",
    ListsByPattern: "looking::held_locks_are_listed_in_the_order_of_their_names",
    ListsInNoOrder: "looking::held_locks_are_listed_in_the_order_of_their_names",
    ListsByCollation: "looking::names_are_listed_in_the_order_of_their_bytes",
    ListsOnePage: "looking::many_held_locks_are_all_listed",
    ListsExpiredLocks: "looking::what_ran_out_is_not_listed",
    ListsTheLastNameAgain: "looking::a_listing_goes_on_after_a_name",
    ListsNoWaiter: "looking::waiters_are_listed_unless_that_is_unsupported",
    ListsTheLastWaiterFirst: "looking::waiters_are_listed_unless_that_is_unsupported",
}

/// It returns an empty queue instead of `Unsupported`.
#[derive(Clone, Default)]
struct ListsNoWaiter;

#[async_trait]
impl Flaw for ListsNoWaiter {
    async fn queued_claims(&self, _: &Remote, _: &LockName) -> Result<Vec<Holder>> {
        Ok(Vec::new())
    }
}

#[derive(Clone, Default)]
struct ListsTheLastWaiterFirst;

#[async_trait]
impl Flaw for ListsTheLastWaiterFirst {
    async fn queued_claims(&self, remote: &Remote, name: &LockName) -> Result<Vec<Holder>> {
        Ok(remote.queued_claims(name).await?.into_iter().rev().collect())
    }
}

/// It does not strip its key prefix from the name.
#[derive(Clone, Default)]
struct ShowsTheKeyForTheName;

#[async_trait]
impl Flaw for ShowsTheKeyForTheName {
    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let mut holder = remote.inspect(name).await?;
        if let Some(holder) = &mut holder {
            holder.name = LockName::new(format!("lock:{name}"))?;
        }
        Ok(holder)
    }
}

/// Reading a lock renews its lease.
#[derive(Clone, Default)]
struct ExtendsOnInspect {
    holders: SharedState<HashMap<LockName, Claim>>,
}

#[async_trait]
impl Flaw for ExtendsOnInspect {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Granted(_)) {
            self.holders.lock().insert(claim.name.clone(), claim.clone());
        }
        Ok(attempt)
    }

    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let last = self.holders.lock().get(name).cloned();
        if let Some(claim) = last {
            remote.extend(&claim).await?;
        }
        remote.inspect(name).await
    }
}

/// It ignores the requested prefix, and lists all of its keys.
#[derive(Clone, Default)]
struct ListsAllLocks;

#[async_trait]
impl Flaw for ListsAllLocks {
    async fn list(&self, remote: &Remote, _: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        remote.list("", after).await
    }
}

/// It passes the prefix to the service as a pattern, without escaping wildcards.
#[derive(Clone, Default)]
struct ListsByPattern;

#[async_trait]
impl Flaw for ListsByPattern {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let literal_prefix = prefix.split('*').next().unwrap_or_default();
        remote.list(literal_prefix, after).await
    }
}

/// It returns the locks in the service's order, without sorting them.
#[derive(Clone, Default)]
struct ListsInNoOrder;

#[async_trait]
impl Flaw for ListsInNoOrder {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let mut page = remote.list(prefix, after).await?;
        page.items.reverse();
        Ok(page)
    }
}

/// It treats `after` as inclusive, so a page starts with the last name of the previous one.
#[derive(Clone, Default)]
struct ListsTheLastNameAgain;

#[async_trait]
impl Flaw for ListsTheLastNameAgain {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let mut page = remote.list(prefix, after).await?;
        if let Some(name) = after {
            page.items.extend(remote.inspect(name).await?);
            page.items.sort_by(|one, other| one.name.cmp(&other.name));
        }
        Ok(page)
    }
}

/// The service limits the TTL to ten minutes, and the capabilities do not declare that.
#[derive(Clone, Default)]
struct HasAnUndeclaredMaximumTtl;

impl HasAnUndeclaredMaximumTtl {
    fn cap_ttl(claim: &Claim) -> Claim {
        let mut capped = claim.clone();
        capped.ttl = claim.ttl.min(Duration::from_secs(600));
        capped
    }
}

#[async_trait]
impl Flaw for HasAnUndeclaredMaximumTtl {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        Ok(match remote.try_acquire(&Self::cap_ttl(claim)).await? {
            Attempt::Granted(grant) => Attempt::Granted(Grant::new(grant.token, grant.ttl.max(claim.ttl))),
            contended => contended,
        })
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        Ok(match remote.extend(&Self::cap_ttl(claim)).await? {
            Extension::Extended { ttl, .. } => Extension::extended(ttl.max(claim.ttl)),
            Extension::Lost => Extension::Lost,
        })
    }
}

/// It stores a copy of the expiry for `inspect`, and an extension does not update that copy.
#[derive(Clone, Default)]
struct ShowsTheOriginalExpiry {
    expiries: SharedState<HashMap<String, Instant>>,
}

#[async_trait]
impl Flaw for ShowsTheOriginalExpiry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if let Attempt::Granted(grant) = &attempt {
            self.expiries.lock().entry(claim.owner.to_string()).or_insert_with(|| Instant::now() + grant.ttl);
        }
        Ok(attempt)
    }

    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let holder = remote.inspect(name).await?;
        let expiries = self.expiries.lock();
        Ok(holder.map(|holder| match expiries.get(&holder.owner) {
            Some(expiry) => holder.with_remaining(expiry.saturating_duration_since(Instant::now())),
            None => holder,
        }))
    }
}

/// It lets the database sort, which uses a locale's collation.
#[derive(Clone, Default)]
struct ListsByCollation;

#[async_trait]
impl Flaw for ListsByCollation {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let mut page = remote.list(prefix, after).await?;
        page.items.sort_by_key(|holder| holder.name.as_str().to_lowercase());
        Ok(page)
    }
}

/// The service limits the size of a response, and the backend does not request the remainder.
#[derive(Clone, Default)]
struct ListsOnePage;

#[async_trait]
impl Flaw for ListsOnePage {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let mut page = remote.list(prefix, after).await?;
        page.items.truncate(100);
        Ok(page)
    }
}

/// It lists all records, without checking their expiry.
#[derive(Clone, Default)]
struct ListsExpiredLocks {
    holders: SharedState<HashMap<LockName, Claim>>,
}

#[async_trait]
impl Flaw for ListsExpiredLocks {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Granted(_)) {
            self.holders.lock().insert(claim.name.clone(), claim.clone());
        }
        Ok(attempt)
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        self.holders.lock().retain(|_, holder| holder.owner != claim.owner);
        remote.release(claim).await
    }

    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let mut page = remote.list(prefix, after).await?;
        for (name, claim) in self.holders.lock().iter().filter(|(name, _)| name.as_str().starts_with(prefix)) {
            if after.is_none_or(|after| name > after) && page.items.iter().all(|holder| holder.name != *name) {
                page.items.push(Holder::new(name.clone(), claim.owner.to_string()));
            }
        }
        page.items.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(page)
    }
}
