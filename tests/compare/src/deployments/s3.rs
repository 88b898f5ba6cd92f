use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{MINIO, Server, minio, minio_url};
use lock_matrix::DateShift;

use super::Deployment;
use crate::error::{TrialError, TrialResult};
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "s3",
    about: "one MinIO server with one drive",
    program: Some(MINIO),
    start: || {
        Box::pin(async {
            let server = Server::start(minio).await?;
            let dates = DateShift::to(server.address()).await;
            Ok(Box::new(Minio { server: [server], dates }) as _)
        })
    },
};

pub(super) const TAKEOVER: Deployment =
    Deployment { name: "s3-takeover", about: "s3 with a takeover_delay", ..DEPLOYMENT };

const NO_FAILOVER: TrialError =
    TrialError::NotApplicable("a failover is internal to the provider, and the test server is a single MinIO");

#[derive(Debug)]
struct Minio {
    server: [Server; 1],
    /// A proxy that simulates the server's clock by shifting the `Date` header.
    dates: DateShift,
}

#[async_trait]
impl Servers for Minio {
    fn all(&self) -> &[Server] {
        &self.server
    }

    fn client_address(&self, _: usize) -> SocketAddr {
        self.dates.address
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        minio_url(addresses[0], "compare")
    }

    fn direct_url(&self) -> String {
        self.url(&[self.server[0].address()])
    }

    fn is_record_store(&self) -> bool {
        true
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(8))
    }

    fn set_clock_offset(&self, _: usize, seconds: i64) -> TrialResult {
        self.dates.set_offset(seconds);
        Ok(())
    }

    async fn elected_leader(&self) -> TrialResult<Option<usize>> {
        Err(NO_FAILOVER)
    }

    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        Err(NO_FAILOVER)
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        Err(NO_FAILOVER)
    }
}
