//! An operator's clients for the two services.
use futures_util::future::try_join;

use super::pair::{Pair, Side};
use crate::{LockClient, Result};

/// A client for each service. Their tokens have no offset.
pub(super) type Clients = Pair<LockClient>;

impl Clients {
    /// Runs a request on both services concurrently, and names the service in an error.
    pub(super) async fn on_both<T>(&self, request: impl AsyncFn(&LockClient) -> Result<T>) -> Result<Pair<T>> {
        let on = async |side: Side| request(&self[side]).await.map_err(|error| error.in_context(side.role()));
        let (old, new) = try_join(on(Side::Old), on(Side::New)).await?;
        Ok(Pair { old, new })
    }
}
