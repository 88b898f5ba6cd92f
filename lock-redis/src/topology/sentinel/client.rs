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

/// The time between two requests for the primary, and between two attempts to connect.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The events after which a sentinel names another primary. The sentinel that leads a failover publishes the first one
/// only when it has reconfigured all replicas.
const EVENTS: [&str; 2] = ["+switch-master", "+promoted-slave"];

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
        let sightings = self.sighting.as_ref().zip(other.sighting.as_ref());
        self.address == other.address || sightings.is_some_and(|(one, other)| one.run_id == other.run_id)
    }

    /// Returns whether both are servers of one deployment, or `None` if a sentinel has not listed its servers.
    pub(super) fn is_related(&self, other: &Self) -> Option<bool> {
        let knows = |one: &Self, other: &Self| Some(one.servers.as_ref()?.contains(&other.address));
        match (knows(self, other), knows(other, self)) {
            (Some(true), _) | (_, Some(true)) => Some(true),
            (one, other) => one.and(other),
        }
    }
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

    /// Reports the primary after each failover event and at intervals, and reports each failure. It never returns.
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
        let [mut switch, mut promotion] = subscribe(&connection).await;
        let mut listed = None;
        while !connection.has_ended() {
            let found =
                self.primary(&connection).await.inspect_err(|error| self.server.connector.dialer.log.failed(error));
            let (mut primary, service) = found?;
            let version = (address_of(&service), primary.epoch, number::<usize>(&service, "num-slaves"));
            if listed.as_ref().is_none_or(|(listed, _)| *listed != version) {
                listed = Some((version, self.servers(&connection, &service).await));
            }
            primary.servers = listed.as_ref().and_then(|(_, servers)| servers.clone());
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
        let (found, replicas, peers, subscriptions) = tokio::join!(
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
            can_subscribe: subscriptions.iter().all(Option::is_some),
            read_at,
        })
    }

    async fn primary(&self, connection: &Arc<Connection>) -> Result<(Primary, Fields)> {
        let read_at = Clock::system().now();
        // The epoch is read first, so that it is never newer than the address. During a failover, this response can
        // have the new epoch and the old address.
        let service: Result<Fields> = self.query(connection, "MASTER").await;
        let address: Option<(String, u16)> = self.query(connection, "GET-MASTER-ADDR-BY-NAME").await?;
        let Some(address) = address else { return Err(self.unknown_service(connection).await) };
        let service = service?;
        let address = Address::from(address);
        let epoch = number(&service, "config-epoch").unwrap_or(0);
        let sighting = sighting(&service, read_at).filter(|_| address_of(&service) == address);
        Ok((Primary { address, epoch, sighting, servers: None }, service))
    }

    /// Returns `None` if the request is denied, or a replica is not announced.
    async fn servers(&self, connection: &Arc<Connection>, service: &Fields) -> Option<Vec<Address>> {
        let count = number(service, "num-slaves")?;
        let replicas: Vec<Fields> =
            if count == 0 { Vec::new() } else { self.query(connection, "REPLICAS").await.ok()? };
        (replicas.len() >= count).then(|| replicas.iter().chain([service]).map(address_of).collect())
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

/// Returns `None` if the sentinel has not reached the server yet.
pub(super) fn sighting(instance: &Fields, read_at: BootTime) -> Option<Sighting> {
    let run_id = instance.get("runid").filter(|id| !id.is_empty())?.clone();
    Some(Sighting { run_id, at: read_at - Duration::from_millis(number(instance, "info-refresh")?) })
}

/// A subscription that the ACL denies is `None`. Polling then detects a failover.
async fn subscribe(connection: &Arc<Connection>) -> [Option<Subscription>; 2] {
    let [switch, promotion] = EVENTS.map(|event| Subscription::new(connection, event));
    let (switch, promotion) = tokio::join!(switch, promotion);
    [switch.ok(), promotion.ok()]
}

async fn next_event(subscription: &mut Option<Subscription>) {
    match subscription {
        Some(subscription) => _ = subscription.message().await,
        None => pending().await,
    }
}
