use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{REDIS, REDIS_DURABLE, Server, WallClocks, redis};

use super::{Deployment, Starting};
use crate::baselines::DEFAULT_REDLOCK;
use crate::error::Played;
use crate::servers::Servers;
use crate::{DEFAULT_LONGEST_LEASE, LONGEST_LEASE};

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "redlock",
    about: "three independent Redis servers without persistence",
    program: Some(REDIS),
    start: || start("redlock", LONGEST_LEASE, &[]),
};

pub(super) const TAKEOVER: Deployment = Deployment {
    name: "redlock-takeover",
    about: "redlock with appendfsync always and a takeover_delay",
    program: Some(REDIS),
    start: || start("redlock", LONGEST_LEASE, &REDIS_DURABLE),
};

/// For this long after the servers have started, tokens are ahead of the clocks. The default maximum TTL outlasts that,
/// but with a shorter one, a restart during that time could make tokens go backwards.
const TOKEN_WINDOW: Duration = Duration::from_secs(10);

pub(super) fn with_default_timing(settings: &'static [&str]) -> Starting {
    start(DEFAULT_REDLOCK, DEFAULT_LONGEST_LEASE, settings)
}

fn start(scheme: &'static str, max_ttl: Duration, settings: &'static [&str]) -> Starting {
    Box::pin(async move {
        let servers = Independent::start(scheme, settings).await?;
        // A server's age may be wrong by a second. Without a majority of old servers, all have to agree.
        tokio::time::sleep(max_ttl.max(TOKEN_WINDOW) + Duration::from_millis(1100)).await;
        Ok(Box::new(servers) as _)
    })
}

/// Three servers, for the backend with this scheme.
#[derive(Debug)]
pub(super) struct Independent {
    scheme: &'static str,
    servers: [Server; 3],
    clocks: WallClocks,
}

impl Independent {
    pub(super) async fn start(scheme: &'static str, settings: &[&str]) -> Played<Self> {
        let clocks = WallClocks::new(3)?;
        let servers = Server::start_together(|ports: [_; 3]| {
            let mut number = 0..;
            ports.map(|port| clocks.for_server(redis(port).with_args(settings), number.next().expect("it has no end")))
        });
        Ok(Self { scheme, servers: servers.await?, clocks })
    }
}

#[async_trait]
impl Servers for Independent {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        url(self.scheme, addresses)
    }

    async fn save(&self) -> Played {
        super::redis::save(&self.servers).await
    }

    fn set_clock_offset(&self, server: usize, seconds: i64) -> Played {
        Ok(self.clocks.set_offset(server, seconds)?)
    }
}

/// The URL of several servers.
pub(super) fn url(scheme: &str, addresses: &[SocketAddr]) -> String {
    let hosts: Vec<_> = addresses.iter().map(SocketAddr::to_string).collect();
    format!("{scheme}://{}", hosts.join(","))
}
