use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{REDIS, REDIS_DURABLE, Server, WallClocks, redis};

use super::{Deployment, Starting, multi_host_url};
use crate::baselines::DEFAULT_REDLOCK;
use crate::error::TrialResult;
use crate::servers::Servers;
use crate::{DEFAULT_REDLOCK_MAX_TTL, REDLOCK_MAX_TTL};

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "redlock",
    about: "three independent Redis servers without persistence",
    program: Some(REDIS),
    start: || start("redlock", REDLOCK_MAX_TTL, &[]),
};

pub(super) const TAKEOVER: Deployment = Deployment {
    name: "redlock-takeover",
    about: "redlock with appendfsync always and a takeover_delay",
    program: Some(REDIS),
    start: || start("redlock", REDLOCK_MAX_TTL, &REDIS_DURABLE),
};

/// Tokens are ahead of the servers' clocks for this long after the servers have started, so a restart during that time
/// could make tokens go backwards. Waiting for the default maximum TTL covers this window, but waiting for a shorter
/// maximum TTL does not.
const TOKEN_WINDOW: Duration = Duration::from_secs(10);

pub(super) fn with_default_timing(settings: &'static [&str]) -> Starting {
    start(DEFAULT_REDLOCK, DEFAULT_REDLOCK_MAX_TTL, settings)
}

fn start(scheme: &'static str, max_ttl: Duration, settings: &'static [&str]) -> Starting {
    Box::pin(async move {
        let servers = Independent::start(scheme, settings).await?;
        // A grant needs every server until a majority of the servers has been up for the maximum TTL. Wait until both
        // that time and the token window have passed. The extra 1.1 s is needed because the uptime that Redis reports
        // may be off by a second.
        tokio::time::sleep(max_ttl.max(TOKEN_WINDOW) + Duration::from_millis(1100)).await;
        Ok(Box::new(servers) as _)
    })
}

/// Three independent Redis servers. `scheme` selects the backend that clients use with them.
#[derive(Debug)]
pub(super) struct Independent {
    scheme: &'static str,
    servers: [Server; 3],
    clocks: WallClocks,
}

impl Independent {
    pub(super) async fn start(scheme: &'static str, settings: &[&str]) -> TrialResult<Self> {
        let clocks = WallClocks::new(3)?;
        let setup = |port, index| clocks.for_server(redis(port).with_args(settings), index);
        let servers =
            Server::start_together(|[first, second, third]| [setup(first, 0), setup(second, 1), setup(third, 2)])
                .await?;
        Ok(Self { scheme, servers, clocks })
    }
}

#[async_trait]
impl Servers for Independent {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        multi_host_url(self.scheme, addresses)
    }

    async fn save(&self) -> TrialResult {
        super::redis::save(&self.servers).await
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }
}
