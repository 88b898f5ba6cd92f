use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::handle::Lease;
use crate::LossReason;

/// The future returned by [`Lease::lost`]. It resolves to the reason when the lease is lost.
///
/// # Cancel safety
///
/// Dropping it has no effect.
#[must_use = "a future does nothing unless polled"]
pub struct Lost {
    lease: Arc<Lease>,
    waiting: Pin<Box<dyn Future<Output = LossReason> + Send + Sync>>,
}

impl Lease {
    /// Returns a future that resolves when the lease is lost. It resolves immediately if the lease is already lost, and
    /// never if the lock was released first.
    pub fn lost(self: &Arc<Self>) -> Lost {
        Lost::new(Arc::clone(self))
    }
}

impl Lost {
    fn new(lease: Arc<Lease>) -> Self {
        let waiting = Box::pin({
            let lease = Arc::clone(&lease);
            async move { lease.wait_for(|| lease.loss()).await }
        });
        Self { lease, waiting }
    }
}

impl Future for Lost {
    type Output = LossReason;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<LossReason> {
        // The deadline may have passed even if the keeper has not been polled yet.
        match self.lease.loss() {
            Some(reason) => Poll::Ready(reason),
            None => self.waiting.as_mut().poll(cx),
        }
    }
}

impl Clone for Lost {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.lease))
    }
}

impl fmt::Debug for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lost").field(&self.lease.loss()).finish()
    }
}
