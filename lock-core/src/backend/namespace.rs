//! A layer that keeps the locks and watermarks of a namespace apart from all others on the same service.
//!
//! It stores the name `NAME` as `@ns:NAMESPACE/NAME`. A namespace cannot contain a slash, so two namespaces never share
//! a stored name. A client without a namespace can use any valid name, including one that starts with the marker
//! `@ns:`. That marker was therefore chosen as one that applications are unlikely to use.
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::base::excerpt;
use crate::{
    Attempt, Backend, Capabilities, Claim, Error, ErrorKind, Extension, FencingToken, Finding, Holder, LockName, Page,
    Release, Result, Watching,
};

/// The start of the stored name of every lock in a namespace.
pub const MARKER: &str = "@ns:";

const MAX_BYTES: usize = 64;

/// Returns whether a stored name belongs to a namespace.
pub(crate) fn is_in_namespace(name: &LockName) -> bool {
    name.as_str().starts_with(MARKER)
}

/// Splits a stored name into its namespace and the name within it. Returns `None` for a name without a namespace.
pub fn split_namespace(stored_name: &str) -> Option<(&str, &str)> {
    stored_name.strip_prefix(MARKER)?.split_once('/')
}

#[derive(Debug)]
pub(crate) struct Namespaced {
    backend: Arc<dyn Backend>,
    /// The start of every stored name in this namespace. All of those names sort after the prefix itself.
    prefix: LockName,
}

impl Namespaced {
    pub(crate) fn new(backend: Arc<dyn Backend>, namespace: &str) -> Result<Self> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if !(1..=MAX_BYTES).contains(&namespace.len()) || !namespace.chars().all(is_allowed) {
            let message = format!(
                "invalid namespace \"{}\": expected 1 to {MAX_BYTES} ASCII letters, digits, '-', '_' or '.'",
                excerpt(namespace)
            );
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        Ok(Self { backend, prefix: LockName::new(format!("{MARKER}{namespace}/"))? })
    }

    fn stored_name(&self, name: &LockName) -> Result<LockName> {
        let limit = LockName::MAX_BYTES - self.prefix.as_str().len();
        let length = name.as_str().len();
        if length > limit {
            let message = format!("invalid lock name: expected at most {limit} bytes in this namespace, got {length}");
            return Err(Error::new(ErrorKind::InvalidName, message));
        }
        LockName::new([self.prefix.as_str(), name.as_str()].concat())
    }

    fn stored_claim(&self, claim: &Claim) -> Result<Claim> {
        Ok(Claim { name: self.stored_name(&claim.name)?, ..claim.clone() })
    }

    /// Removes the prefix from a stored name. Returns `None` for a name outside the namespace.
    fn local_name(&self, stored: &LockName) -> Option<LockName> {
        LockName::from_ref(stored.as_str().strip_prefix(self.prefix.as_str())?).ok()
    }

    fn local_holder(&self, holder: Holder) -> Option<Holder> {
        Some(Holder { name: self.local_name(&holder.name)?, ..holder })
    }

    fn local_holders(&self, holders: Vec<Holder>) -> Vec<Holder> {
        holders.into_iter().filter_map(|holder| self.local_holder(holder)).collect()
    }

    /// Converts the caller's cursor to the cursor for the wrapped backend. Without a cursor, the listing starts right
    /// after the prefix. So if the backend returns a cursor without the prefix, the listing has passed the end of the
    /// namespace.
    fn stored_cursor(&self, after: Option<&LockName>) -> Result<LockName> {
        match after {
            Some(after) => self.stored_name(after),
            None => Ok(self.prefix.clone()),
        }
    }
}

#[async_trait]
impl Backend for Namespaced {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&*self.backend)
    }

    fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.backend.capabilities();
        capabilities.max_name_bytes = capabilities.max_name_bytes.saturating_sub(self.prefix.as_str().len());
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.backend.try_acquire(&self.stored_claim(claim)?).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.backend.try_acquire_shared(&self.stored_claim(claim)?).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.backend.extend(&self.stored_claim(claim)?).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.backend.release(&self.stored_claim(claim)?).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let holder = self.backend.inspect(&self.stored_name(name)?).await?;
        Ok(holder.and_then(|holder| self.local_holder(holder)))
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        Ok(self.local_holders(self.backend.holders(&self.stored_name(name)?).await?))
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        // If the name is invalid, return immediately. The next request reports the error.
        if let Ok(claim) = self.stored_claim(claim) {
            self.backend.watch(&claim, what).await;
        }
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        if let Ok(name) = self.stored_name(name) {
            let seen = seen.map(|seen| Holder { name: name.clone(), ..seen.clone() });
            self.backend.watch_holder(&name, seen.as_ref()).await;
        }
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.backend.force_release(&self.stored_name(name)?, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let prefix = format!("{}{prefix}", self.prefix);
        let page = self.backend.list(&prefix, Some(&self.stored_cursor(after)?)).await?;
        Ok(Page { items: self.local_holders(page.items), next: page.next.and_then(|next| self.local_name(&next)) })
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        Ok(self.local_holders(self.backend.queued_claims(&self.stored_name(name)?).await?))
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.backend.raise_watermark(&self.stored_name(name)?, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.backend.clear_watermark(&self.stored_name(name)?).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let page = self.backend.list_watermarks(Some(&self.stored_cursor(after)?)).await?;
        let items = page.items.iter().filter_map(|name| self.local_name(name)).collect();
        Ok(Page { items, next: page.next.and_then(|next| self.local_name(&next)) })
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

    fn shard(&self, name: &LockName) -> Option<usize> {
        self.backend.shard(&self.stored_name(name).ok()?)
    }
}
