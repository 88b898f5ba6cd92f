//! Support for the cases that use [`Network::Forgotten`].
use std::pin::pin;
use std::time::Duration;

use lock_core::Backend;
use tokio::time::{sleep, timeout};

use crate::suite::failure::ensure;
use crate::trial::timing::EARLIEST_RETRY;
use crate::{Contender, Network, Trial};

/// A scheduling delay can hide a leak or imitate one, so a link fails when it leaks in `LEAKS` of `ROUNDS` rounds.
const ROUNDS: usize = 8;
const LEAKS: usize = 3;

const IGNORED: &str = "the hook given to Service::with_link ignores Network::Forgotten";

impl Trial {
    /// Retries `inspect`, which changes nothing if it arrives late, until the service responds. Returns false on
    /// timeout.
    pub(crate) async fn reaches_service(&self, contender: &Contender) -> bool {
        let retries = async {
            while !responds(contender, self.op_timeout()).await {
                sleep(self.ttl() / 10).await;
            }
        };
        timeout(self.wait_limit(), retries).await.is_ok()
    }

    /// Fails the case if the link does not implement [`Network::Forgotten`], since it would then test nothing.
    pub(crate) async fn check_link_implements_forgotten(&self) {
        let (probe, link) = self.contender_over_link();
        ensure!(self.reaches_service(&probe).await, "inspect got no response over a healthy link");
        link.set(Network::Forgotten);
        let responded = responds(&probe, EARLIEST_RETRY).await;
        link.set(Network::Healthy);
        if !responded {
            return;
        }
        // Either the link leaks, or the backend opened a new connection for the request. A request that is already in
        // flight distinguishes the two.
        let mut leaks = 0;
        for _ in 0..ROUNDS {
            let start = self.clock().now();
            link.set(Network::Silent);
            let mut request = pin!(responds(&probe, EARLIEST_RETRY));
            let early = timeout(EARLIEST_RETRY / 2, &mut request).await;
            link.set(Network::Forgotten);
            let responded = match early {
                Ok(responded) => responded,
                Err(_) => request.await,
            };
            if responded && self.clock().now().since(start) < EARLIEST_RETRY {
                leaks += 1;
            }
            ensure!(leaks < LEAKS, "{IGNORED}: it must hold back the traffic of existing connections");
            ensure!(self.reaches_service(&probe).await, "{IGNORED}: it must pass the traffic of new connections");
            link.set(Network::Healthy);
        }
    }
}

/// Returns whether one `inspect` request succeeds within `limit`.
async fn responds(contender: &Contender, limit: Duration) -> bool {
    match timeout(limit, contender.backend().inspect(contender.name())).await {
        Ok(response) => response.is_ok(),
        Err(_timed_out) => false,
    }
}
