//! The requests to one sentinel.
use std::collections::HashMap;
use std::future::pending;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::{URL_LIMIT, excerpt, truncate};
use lock_core::{Address, BootTime, Clock, Error, ErrorKind, Result};
use redis::FromRedisValue;
use tokio::time::sleep;

use super::identity::Sighting;
use crate::config::sentinel::SentinelConfig;
use crate::config::{Endpoint, RedisConfig, Role};
use crate::connection::dial::{Announcer, Dialer};
use crate::connection::subscription::Subscription;
use crate::connection::{Connection, role};
use crate::server::Server;

/// The interval at which the client asks a sentinel which server is the primary. It is also the time between two
/// attempts to connect to the sentinel.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The events after which a sentinel names another primary. The sentinel that leads a failover publishes
/// `+switch-master` only when it has reconfigured all replicas, so `+promoted-slave` is needed too.
const SWITCH_EVENT: &str = "+switch-master";
const PROMOTION_EVENT: &str = "+promoted-slave";

pub(super) const ANNOUNCER: Announcer = Announcer {
    name: "the sentinels",
    settings: "use a reachable one in \"sentinel monitor\", and set replica-announce-ip and replica-announce-port",
};

/// What a sentinel reports about a primary, a replica or another sentinel.
pub(super) type Fields = HashMap<String, String>;

/// The server that a sentinel names as the primary.
#[derive(Clone, Debug)]
pub(super) struct Primary {
    pub(super) address: Address,
    /// The sentinel's `config-epoch`.
    pub(super) epoch: u64,
    pub(super) sighting: Option<Sighting>,
    /// All servers of the service, if the sentinel has listed them. A former primary remains one of them.
    pub(super) servers: Option<Vec<Address>>,
}

impl Primary {
    pub(super) fn is_same_server(&self, other: &Self) -> bool {
        let has_same_run_id = match (&self.sighting, &other.sighting) {
            (Some(ours), Some(theirs)) => ours.run_id == theirs.run_id,
            _ => false,
        };
        self.address == other.address || has_same_run_id
    }

    /// Returns whether the two primaries belong to the same deployment. Returns `None` if that is unknown, because a
    /// sentinel has not listed its servers.
    pub(super) fn is_related(&self, other: &Self) -> Option<bool> {
        if self.lists(&other.address) || other.lists(&self.address) {
            Some(true)
        } else if self.servers.is_some() && other.servers.is_some() {
            Some(false)
        } else {
            None
        }
    }

    fn lists(&self, address: &Address) -> bool {
        self.servers.as_ref().is_some_and(|servers| servers.contains(address))
    }
}

/// A summary of a service's state. When it changes, the service's list of servers might have changed too, and is read
/// again.
#[derive(PartialEq)]
struct ServiceVersion {
    primary: Address,
    epoch: u64,
    replica_count: Option<usize>,
}

/// The subscriptions to a sentinel's events. A subscription that the ACL denies is `None`. The client then detects a
/// failover by polling.
struct FailoverEvents {
    switch: Option<Subscription>,
    promotion: Option<Subscription>,
}

pub(super) struct Sentinel {
    server: Server,
    service: String,
}

/// Everything that the preflight reads from one sentinel.
pub(super) struct View {
    pub(super) primary: Primary,
    pub(super) service: Fields,
    pub(super) replicas: Result<Vec<Fields>>,
    pub(super) peers: Result<Vec<Fields>>,
    pub(super) can_subscribe: bool,
    /// When the requests were sent.
    pub(super) read_at: BootTime,
}

impl Sentinel {
    pub(super) fn new(config: &SentinelConfig, address: &Address, primary: &Dialer) -> Self {
        let endpoint = Endpoint::Tcp { server: address.clone(), tls: config.tls.clone(), role: Role::Sentinel };
        let redis =
            RedisConfig { user: config.user.clone(), password: config.password.clone(), ..RedisConfig::at(endpoint) };
        let mut dialer = Dialer::new(redis.with_resp2(primary.config.is_resp2));
        dialer.timeouts = primary.timeouts.clone();
        Self { server: Server::with_dialer(dialer, None), service: config.service.clone() }
    }

    pub(super) fn address(&self) -> &Endpoint {
        &self.server.config().endpoint
    }

    pub(super) fn close(&self) {
        self.server.close();
    }

    /// Calls `report` with the primary that the sentinel names, after each failover event and at intervals. Also calls
    /// `report` with each error. Never returns.
    pub(super) async fn follow(&self, report: impl Fn(Result<Primary>)) {
        loop {
            if let Err(error) = self.follow_connection(&report).await {
                report(Err(error));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn follow_connection(&self, report: impl Fn(Result<Primary>)) -> Result<()> {
        let connection = self.server.connection().await?;
        let FailoverEvents { mut switch, mut promotion } = subscribe(&connection).await;
        let log = &self.server.connector.dialer.log;
        let mut servers = None;
        let mut version_of_servers = None;
        while !connection.has_ended() {
            let (mut primary, service) = self.primary(&connection).await.inspect_err(|error| log.failed(error))?;
            let version = ServiceVersion {
                primary: address_of(&service),
                epoch: primary.epoch,
                replica_count: number(&service, "num-slaves"),
            };
            if version_of_servers.as_ref() != Some(&version) {
                servers = self.servers(&connection, &service).await;
                version_of_servers = Some(version);
            }
            primary.servers = servers.clone();
            report(Ok(primary));
            tokio::select! {
                () = sleep(POLL_INTERVAL) => {}
                () = next_event(&mut switch) => {}
                () = next_event(&mut promotion) => {}
            }
        }
        Ok(())
    }

    pub(super) async fn view(&self) -> Result<View> {
        let connection = self.server.connection().await?;
        let read_at = Clock::system().now();
        let (found, replicas, peers, events) = tokio::join!(
            self.primary(&connection),
            self.query(&connection, "REPLICAS"),
            self.query(&connection, "SENTINELS"),
            subscribe(&connection)
        );
        let (primary, service) = found?;
        Ok(View {
            primary,
            service,
            replicas,
            peers,
            can_subscribe: events.switch.is_some() && events.promotion.is_some(),
            read_at,
        })
    }

    /// Returns the primary that the sentinel names, and its response to `SENTINEL MASTER`.
    async fn primary(&self, connection: &Arc<Connection>) -> Result<(Primary, Fields)> {
        let read_at = Clock::system().now();
        // The epoch (from MASTER) is read before the address, so that the epoch is never newer than the address. The
        // address needs its own request, because during a failover the response to MASTER can combine the new epoch
        // with the old address.
        let service: Result<Fields> = self.query(connection, "MASTER").await;
        let address: Option<(String, u16)> = self.query(connection, "GET-MASTER-ADDR-BY-NAME").await?;
        let Some(address) = address else { return Err(self.unknown_service(connection).await) };
        let service = service?;
        let address = Address::from(address);
        let epoch = number(&service, "config-epoch").unwrap_or(0);
        let sighting = if address_of(&service) == address { sighting(&service, read_at) } else { None };
        Ok((Primary { address, epoch, sighting, servers: None }, service))
    }

    /// Returns the replicas and the primary, or `None` if the request is denied or a replica is not announced.
    ///
    /// So the permission for `SENTINEL REPLICAS` is optional. Without it, a client follows a failover only once half of
    /// the sentinels that respond report it.
    async fn servers(&self, connection: &Arc<Connection>, service: &Fields) -> Option<Vec<Address>> {
        let count = number(service, "num-slaves")?;
        let replicas: Vec<Fields> =
            if count == 0 { Vec::new() } else { self.query(connection, "REPLICAS").await.ok()? };
        if replicas.len() < count {
            return None;
        }
        Some(replicas.iter().chain([service]).map(address_of).collect())
    }

    async fn query<T: FromRedisValue>(&self, connection: &Arc<Connection>, subcommand: &str) -> Result<T> {
        let response = connection.query(redis::cmd("SENTINEL").arg(subcommand).arg(&self.service)).await;
        response.map_err(|error| match error.kind() {
            ErrorKind::Unsupported => {
                let message = "the server is not a sentinel; list the sentinels, or use redis:// for a single server";
                Error::new(ErrorKind::InvalidConfig, message).in_context(self.address())
            }
            _ => error.in_context(self.address()),
        })
    }

    async fn unknown_service(&self, connection: &Arc<Connection>) -> Error {
        let expected = match role::monitored_services(connection).await.as_slice() {
            [] => "the name in its \"sentinel monitor\" directive".to_owned(),
            services => format!("one of {}", truncate(&services.join(", "), URL_LIMIT)),
        };
        let message = format!("unknown service \"{}\": expected {expected}", excerpt(&self.service));
        Error::new(ErrorKind::InvalidConfig, message).in_context(self.address())
    }
}

pub(super) fn text<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).map_or("", String::as_str)
}

pub(super) fn number<T: FromStr>(fields: &Fields, name: &str) -> Option<T> {
    text(fields, name).parse().ok()
}

pub(super) fn address_of(instance: &Fields) -> Address {
    (text(instance, "ip"), number(instance, "port").unwrap_or(0)).into()
}

/// Returns the run ID that the sentinel has seen on a server, and when it saw it. Returns `None` if the sentinel has
/// not reached the server yet.
pub(super) fn sighting(instance: &Fields, read_at: BootTime) -> Option<Sighting> {
    let run_id = instance.get("runid").filter(|id| !id.is_empty())?.clone();
    let age = Duration::from_millis(number(instance, "info-refresh")?);
    Some(Sighting { run_id, at: read_at - age })
}

async fn subscribe(connection: &Arc<Connection>) -> FailoverEvents {
    let (switch, promotion) =
        tokio::join!(Subscription::new(connection, SWITCH_EVENT), Subscription::new(connection, PROMOTION_EVENT));
    FailoverEvents { switch: switch.ok(), promotion: promotion.ok() }
}

async fn next_event(subscription: &mut Option<Subscription>) {
    match subscription {
        Some(subscription) => _ = subscription.message().await,
        None => pending().await,
    }
}
