//! Sends a backend's connections through relays, so that a test can inject faults.
//!
//! Only the socket's address changes. TLS, the `Host` header and request signatures keep the configured name.
use std::fmt;
use std::net::SocketAddr;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

tokio::task_local! {
    static CURRENT: Detour;
}

/// Maps the address of a server to that of a relay. The default maps each address to itself.
#[derive(Clone, Default)]
pub struct Detour(Option<Arc<RelayFor>>);

/// The bounds keep a backend that contains a detour `Send`, `Sync` and unwind safe.
type RelayFor = dyn Fn(SocketAddr) -> SocketAddr + Send + Sync + RefUnwindSafe;

impl Detour {
    /// Creates a backend by calling `create`. That backend connects to `relay_for(server)` instead of to each server.
    ///
    /// Returns the backend, and whether it has adopted the detour. Only a backend that connects through this crate
    /// adopts it.
    pub fn apply<B>(
        relay_for: impl Fn(SocketAddr) -> SocketAddr + Send + Sync + RefUnwindSafe + 'static,
        create: impl FnOnce() -> B,
    ) -> (B, bool) {
        let relay_for = Arc::new(relay_for);
        let backend = CURRENT.sync_scope(Self(Some(relay_for.clone())), create);
        // A backend that has adopted the detour holds another reference to it.
        let is_adopted = Arc::strong_count(&relay_for) > 1;
        (backend, is_adopted)
    }

    /// Returns the detour of the backend that is being created. The backend has to keep it for its later connections.
    pub(crate) fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn address_for(&self, server: SocketAddr) -> SocketAddr {
        self.0.as_ref().map_or(server, |relay_for| relay_for(server))
    }
}

impl fmt::Debug for Detour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Detour").field("is_set", &self.is_set()).finish()
    }
}
