//! Flaws of a backend that declares `can_detach`, and only works for the instance that acquired a grant.
use std::collections::HashMap;
use std::future::pending;

use lock_core::{Attempt, Backend, Claim, Extension, OwnerId, Release, Result, Watching, async_trait};

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    ExtendsOnlyItsOwn: "tickets::another_client_extends_and_releases_a_grant",
    ReleasesWhenClosed: "tickets::a_grant_outlives_its_closed_backend",
    KeepsTheFirstTtl: "tickets::another_client_prolongs_a_grant_until_it_expires",
    RemembersExtensions: "tickets::a_release_by_another_client_is_final",
    WatchesOnlyItsOwn: "tickets::another_client_is_notified_of_a_loss",
    ReleasesOnlyItsOwn: "tickets::a_ticket_has_one_bearer_at_a_time",
    TrustsOtherClients: "tickets::a_bearer_detects_a_force_release",
    ReplacesAnotherClientsTtl: "4_idempotence::an_extension_by_another_client_shortens_nothing",
}

/// Defines a flaw whose instances each remember the claims that they have sent in `own`.
macro_rules! flaw_with_own_claims {
    ($(#[$doc:meta])+ $flaw:ident { $($method:item)+ }) => {
        $(#[$doc])+
        #[derive(Clone, Default)]
        struct $flaw {
            own: SharedState<HashMap<OwnerId, Claim>>,
        }

        #[async_trait]
        impl Flaw for $flaw {
            fn new_instance(&self) -> Self {
                Self::default()
            }

            async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
                self.own.lock().insert(claim.owner, claim.clone());
                remote.try_acquire(claim).await
            }

            $($method)+
        }
    };
}

flaw_with_own_claims! {
    /// It needs a handle that only the acquiring instance has.
    ExtendsOnlyItsOwn {
        async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
            let is_own = self.own.lock().contains_key(&claim.owner);
            if is_own { remote.extend(claim).await } else { Ok(Extension::Lost) }
        }
    }
}

flaw_with_own_claims! {
    /// Its grants belong to a session, which ends when the backend is closed.
    ReleasesWhenClosed {
        async fn close(&self, remote: &Remote) {
            let claims = std::mem::take(&mut *self.own.lock());
            for claim in claims.values() {
                let _ = remote.release(claim).await;
            }
        }
    }
}

flaw_with_own_claims! {
    /// It only reads the grant of another instance, and reports the requested TTL.
    KeepsTheFirstTtl {
        async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
            if self.own.lock().contains_key(&claim.owner) {
                return remote.extend(claim).await;
            }
            let is_held = remote.inspect(&claim.name).await?.is_some();
            Ok(if is_held { Extension::extended(claim.ttl) } else { Extension::Lost })
        }
    }
}

flaw_with_own_claims! {
    /// Once it has extended the grant of another instance, it assumes that the grant still exists.
    RemembersExtensions {
        async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
            let earlier = self.own.lock().insert(claim.owner, claim.clone());
            if earlier.is_some_and(|earlier| earlier.unsure) {
                return Ok(Extension::extended(claim.ttl));
            }
            remote.extend(claim).await
        }
    }
}

flaw_with_own_claims! {
    /// It subscribes to a grant's changes when it acquires the grant.
    WatchesOnlyItsOwn {
        async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
            let is_own = self.own.lock().contains_key(&claim.owner);
            if is_own || what != Watching::Grant { remote.watch(claim, what).await } else { pending().await }
        }
    }
}

flaw_with_own_claims! {
    /// It skips the release of a claim that it does not know.
    ReleasesOnlyItsOwn {
        async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
            let is_own = self.own.lock().contains_key(&claim.owner);
            if is_own { remote.release(claim).await } else { Ok(Release::NotHeld) }
        }
    }
}

flaw_with_own_claims! {
    /// It reports success for the grant of another instance, even if that grant is gone.
    TrustsOtherClients {
        async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
            let extension = remote.extend(claim).await?;
            let is_own = self.own.lock().contains_key(&claim.owner);
            Ok(if is_own { extension } else { Extension::extended(claim.ttl) })
        }
    }
}

flaw_with_own_claims! {
    /// It moves the grant of another instance to a new lease, which has the requested TTL.
    ReplacesAnotherClientsTtl {
        async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
            if self.own.lock().contains_key(&claim.owner) {
                return remote.extend(claim).await;
            }
            let (extension, ttl) = (remote.extend(claim).await?, claim.ttl);
            let (remote, claim) = (remote.clone(), claim.clone());
            tokio::spawn(async move {
                tokio::time::sleep(ttl).await;
                remote.release(&claim).await
            });
            Ok(extension)
        }
    }
}
