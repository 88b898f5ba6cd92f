use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{MINIO, Server, minio, minio_url};

use super::Deployment;
use crate::servers::Servers;
use crate::trouble::{Played, Trouble};

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "s3",
    about: "one MinIO server with one drive",
    program: Some(MINIO),
    start: || Box::pin(async { Ok(Box::new(Minio([Server::start(minio).await?])) as _) }),
};

#[derive(Debug)]
struct Minio([Server; 1]);

#[async_trait]
impl Servers for Minio {
    fn all(&self) -> &[Server] {
        &self.0
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        minio_url(addresses[0], "compare")
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(8))
    }

    fn set_clock_offset(&self, _: usize, _: i64) -> Played {
        Err(Trouble::NotApplicable("Go reads the clock without libc, so LD_PRELOAD cannot change it"))
    }
}
