//! An operator's clients for the two services.
use futures_util::future::try_join;

use super::services::ROLES;
use crate::{LockClient, Result};

/// For the old and the new service. Their tokens have no offset.
#[derive(Debug)]
pub(super) struct Clients(pub(super) [LockClient; 2]);

impl Clients {
    /// Runs a request on both services concurrently, and names the service in an error.
    pub(super) async fn on_both<T>(&self, request: impl AsyncFn(&LockClient) -> Result<T>) -> Result<[T; 2]> {
        let on = async |side: usize| request(&self.0[side]).await.map_err(|error| error.in_context(ROLES[side]));
        try_join(on(0), on(1)).await.map(Into::into)
    }
}
