//! Support for the cases that use [`Network::Forgotten`].
use std::pin::pin;
use std::time::Duration;

use lock_core::Backend;
use tokio::time::{sleep, timeout};

use crate::suite::failure::ensure;
use crate::trial::timing::EARLIEST_RETRY;
use crate::{Contender, Network, Trial};

/// How many times a link is tested for a leak, which is traffic that passes although the link should hold it back. One
/// round is not enough, because a scheduling delay can hide a real leak or look like one.
const ROUNDS: usize = 8;
/// A link fails the check if it leaks in this many rounds.
const LEAKS_TO_FAIL: usize = 3;

const LINK_IGNORES_FORGOTTEN: &str = "the hook given to Service::with_link ignores Network::Forgotten";

impl Trial {
    /// Retries `inspect` until the service responds, and returns `false` if the wait limit passes first. `inspect` is
    /// used because a request that reaches the service late changes nothing.
    pub(crate) async fn reaches_service(&self, contender: &Contender) -> bool {
        let retries = async {
            while !responds(contender, self.op_timeout()).await {
                sleep(self.ttl() / 10).await;
            }
        };
        timeout(self.wait_limit(), retries).await.is_ok()
    }

    /// Fails the case if the link does not implement [`Network::Forgotten`], since the case would then test nothing.
    pub(crate) async fn check_link_implements_forgotten(&self) {
        let (probe, link) = self.contender_over_link();
        ensure!(self.reaches_service(&probe).await, "inspect got no response over a healthy link");
        link.set(Network::Forgotten);
        let responded = responds(&probe, EARLIEST_RETRY).await;
        link.set(Network::Healthy);
        if !responded {
            return;
        }
        // The request got through. Either the link leaks traffic on existing connections, or the backend opened a new
        // connection for the request. To tell which, send a request while the link is silent, and switch to `Forgotten`
        // while the request is in flight. If a response arrives before the backend could have resent the request, the
        // link leaks.
        let mut leaks = 0;
        for _ in 0..ROUNDS {
            let start = self.clock().now();
            link.set(Network::Silent);
            let mut request = pin!(responds(&probe, EARLIEST_RETRY));
            let while_silent = timeout(EARLIEST_RETRY / 2, &mut request).await;
            link.set(Network::Forgotten);
            let responded = match while_silent {
                Ok(responded) => responded,
                Err(_still_pending) => request.await,
            };
            if responded && self.clock().now().since(start) < EARLIEST_RETRY {
                leaks += 1;
            }
            ensure!(
                leaks < LEAKS_TO_FAIL,
                "{LINK_IGNORES_FORGOTTEN}: it must hold back the traffic of existing connections"
            );
            ensure!(
                self.reaches_service(&probe).await,
                "{LINK_IGNORES_FORGOTTEN}: it must pass the traffic of new connections"
            );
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
