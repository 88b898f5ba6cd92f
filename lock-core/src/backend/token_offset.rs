use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::{
    Attempt, Backend, Capabilities, Claim, Error, ErrorKind, Extension, FencingToken, Finding, Holder, LockName, Page,
    Release, Result, Watching,
};

/// Adds an offset to the fencing tokens of a backend.
#[derive(Debug)]
pub(crate) struct OffsetTokens {
    backend: Arc<dyn Backend>,
    offset: u64,
}

impl OffsetTokens {
    pub(crate) fn new(backend: Arc<dyn Backend>, offset: u64) -> Self {
        Self { backend, offset }
    }

    /// Returns a copy of the claim with the offset subtracted from its tokens. A token that does not exceed the offset
    /// cannot have come from this service, so it becomes `None`.
    fn service_claim(&self, claim: &Claim) -> Claim {
        let token = claim.token.and_then(|token| self.service_token(token));
        let above = claim.above.and_then(|token| self.service_token(token));
        Claim { token, above, ..claim.clone() }
    }

    fn service_holder(&self, holder: &Holder) -> Holder {
        Holder { token: holder.token.and_then(|token| self.service_token(token)), ..holder.clone() }
    }

    /// Subtracts the offset from a token that the client has seen.
    fn service_token(&self, token: FencingToken) -> Option<FencingToken> {
        FencingToken::new(token.as_u64().checked_sub(self.offset)?).ok()
    }

    /// Adds the offset to a token from the service.
    fn client_token(&self, token: FencingToken) -> Result<FencingToken> {
        FencingToken::new(token.as_u64().saturating_add(self.offset)).map_err(|_| {
            let message = format!(
                "fencing token {token} plus token_offset {} exceeds the maximum of {}; set a lower offset",
                self.offset,
                FencingToken::MAX
            );
            Error::new(ErrorKind::InvalidConfig, message)
        })
    }

    fn client_holder(&self, mut holder: Holder) -> Holder {
        holder.token = holder.token.and_then(|token| self.client_token(token).ok());
        holder
    }

    async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let claim = self.service_claim(claim);
        match claim.try_acquire_on(&*self.backend).await? {
            Attempt::Granted(mut grant) => {
                grant.token = match self.client_token(grant.token) {
                    Ok(token) => token,
                    Err(error) => {
                        // The client sends no release after this error, so release the lock here. Otherwise it would
                        // stay held until it expires.
                        let granted = Claim { token: Some(grant.token), place: grant.place, ..claim };
                        self.backend.release(&granted).await?;
                        return Err(error);
                    }
                };
                Ok(Attempt::Granted(grant))
            }
            Attempt::Contended(mut contention) => {
                contention.token = contention.token.and_then(|token| self.client_token(token).ok());
                Ok(Attempt::Contended(contention))
            }
        }
    }
}

#[async_trait]
impl Backend for OffsetTokens {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&*self.backend)
    }

    fn capabilities(&self) -> Capabilities {
        self.backend.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.acquire(claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.backend.extend(&self.service_claim(claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.backend.release(&self.service_claim(claim)).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        Ok(self.backend.inspect(name).await?.map(|holder| self.client_holder(holder)))
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        Ok(self.backend.holders(name).await?.into_iter().map(|holder| self.client_holder(holder)).collect())
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.backend.watch(&self.service_claim(claim), what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        let seen = seen.map(|seen| self.service_holder(seen));
        self.backend.watch_holder(name, seen.as_ref()).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let Some(only) = only else { return self.backend.force_release(name, None).await };
        match self.service_token(only) {
            Some(token) => self.backend.force_release(name, Some(token)).await,
            // No holder on this service has such a token. Calling the backend with `None` would release every holder.
            None => Ok(Release::NotHeld),
        }
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let Page { items, next } = self.backend.list(prefix, after).await?;
        Ok(Page { items: items.into_iter().map(|holder| self.client_holder(holder)).collect(), next })
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        Ok(self.backend.queued_claims(name).await?.into_iter().map(|claim| self.client_holder(claim)).collect())
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.backend.quick_preflight(ttl).await
    }

    fn has_independent_watches(&self) -> bool {
        self.backend.has_independent_watches()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        self.backend.can_pipeline_hand_off()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LockClient, MemoryBackend};

    const OFFSET: u64 = 1_000_000;

    fn client(store: &MemoryBackend, offset: u64) -> LockClient {
        LockClient::builder(store.clone()).token_offset(offset).build()
    }

    #[tokio::test]
    async fn inspect_shows_the_holders_token() {
        let store = MemoryBackend::new();
        let locks = client(&store, OFFSET);
        let lock = locks.lock("a");
        let guard = lock.acquire().await.unwrap();
        assert_eq!(guard.token().as_u64(), OFFSET + 1);
        assert_eq!(lock.inspect().await.unwrap().unwrap().token, Some(guard.token()));
        assert_eq!(locks.list("").await.unwrap()[0].token, Some(guard.token()));
    }

    #[tokio::test]
    async fn a_force_release_applies_only_to_the_given_token() {
        let store = MemoryBackend::new();
        let lock = client(&store, OFFSET).lock("a");
        let guard = lock.acquire().await.unwrap();
        // None of these tokens may match. `OFFSET` becomes 0 at the service, which is invalid and must not be treated
        // as "any token". 1 is the holder's token at the service, but not at the client.
        for other in [OFFSET, 1, OFFSET + 2] {
            let other = FencingToken::new(other).unwrap();
            assert_eq!(lock.force_release(Some(other)).await.unwrap(), Release::NotHeld);
        }
        assert_eq!(lock.force_release(Some(guard.token())).await.unwrap(), Release::Released);
    }

    #[tokio::test]
    async fn an_offset_that_leaves_no_room_is_an_error_and_no_lock() {
        let store = MemoryBackend::new();
        let locks = client(&store, FencingToken::MAX.as_u64());
        let error = locks.lock("a").wait(Duration::from_secs(5)).acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains("set a lower offset"), "{error}");
        assert!(client(&store, 0).lock("a").inspect().await.unwrap().is_none());
    }

    #[test]
    fn an_offset_may_lift_a_token_to_the_maximum() {
        let backend = OffsetTokens::new(Arc::new(MemoryBackend::new()), FencingToken::MAX.as_u64() - 1);
        let lifted = [1, 2].map(|token| backend.client_token(FencingToken::new(token).unwrap()).ok());
        assert_eq!(lifted, [Some(FencingToken::MAX), None]);
    }
}
