use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::commands::Command;
use super::handle::Lease;
use crate::Result;

impl Lease {
    /// Makes the keeper extend the lease, and waits for the result. Without `ttl`, it requests the claim's TTL again.
    pub(crate) async fn request_extension(self: &Arc<Self>, ttl: Option<Duration>) -> Result<()> {
        let (reply, response) = oneshot::channel();
        // If the keeper has ended, `send` drops `reply`, so the wait below fails immediately.
        self.commands.send(Command::Extend { ttl, reply });
        tokio::select! {
            biased;
            result = response => result.unwrap_or_else(|_| Err(self.ended_error())),
            // A command that is still queued would not be dropped until the keeper has released the claim.
            _ = self.lost() => Err(self.ended_error()),
        }
    }
}
