//! `--network-faults`: opens clients that reach the service through relays in this process.
use std::fmt;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use lock_config::{LockConfig, Schemes, unstable};
use lock_conformance::Network;
use lock_core::unstable::set_hosts;
use lock_core::{Backend, Host, LockName, Timeouts};
use lock_net::Detour;
use tokio::time::timeout;

use super::relays::Relays;
use crate::exit::{Failure, Status};
use crate::service::{CLOSE_TIMEOUT, Service};

/// How long to wait for a request while the relays refuse connections. If the request succeeds, it has bypassed them.
/// The limit is needed because a backend may keep retrying a refused connection.
const BYPASS_TIMEOUT: Duration = Duration::from_secs(2);

/// A service whose clients each get their own relays.
///
/// A built-in backend is redirected to the relays by a [`Detour`], so it still uses the server's name for TLS. For any
/// other backend, the hosts in the URL are replaced with the addresses of the relays.
pub(super) struct RelayedService {
    config: LockConfig,
    schemes: Schemes,
    /// The addresses of the URL's hosts, if the backend does not use a detour.
    servers: Option<Vec<SocketAddr>>,
}

impl RelayedService {
    pub(super) fn new(service: &Service, schemes: &Schemes) -> Result<Self, Failure> {
        let config = service.config().clone();
        let url = config.url()?;
        let [properties] = service.properties[..] else {
            return Err(unsupported("a migration has two services; test each one with its own --url"));
        };
        if properties.announces_addresses.is_some_and(|announces| announces(url)) {
            return Err(unsupported(format_args!(
                "{} servers announce their own addresses, and the relay covers only those in the URL; drop the flag, \
                 or test a single server",
                url.scheme()
            )));
        }
        // Probe with a detour that changes no address, to find out whether the backend supports detours.
        let (builder, uses_detour) = Detour::apply(|server| server, || schemes.builder(&config));
        let uses_socket = builder?.into_backend().server_addresses().iter().any(|address| address.starts_with('/'));
        if uses_socket || (!uses_detour && url.hosts().is_empty()) {
            return Err(unsupported("the service is not reached over TCP"));
        }
        let servers = if uses_detour { None } else { Some(url.hosts().iter().map(resolve).collect::<Result<_, _>>()?) };
        Ok(Self { config, schemes: schemes.clone(), servers })
    }

    pub(super) fn open(&self) -> Result<(Arc<dyn Backend>, Relays), Failure> {
        let relays = Relays::new();
        let mut config = self.config.clone();
        if let Some(servers) = &self.servers {
            let addresses = Vec::from_iter(servers.iter().map(|server| relays.address_for(*server)));
            for url in unstable::urls_mut(&mut config) {
                set_hosts(url, &addresses);
            }
        }
        let detour_relays = relays.clone();
        let (builder, _) =
            Detour::apply(move |server| detour_relays.address_for(server), || self.schemes.builder(config));
        Ok((builder?.into_backend(), relays))
    }

    /// Checks that the client's requests reach the service through the relays, and by no other route.
    pub(super) async fn check(&self) -> Result<(), Failure> {
        let (backend, relays) = self.open()?;
        let name = LockName::new("conformance-relay")?;
        let Timeouts { op_timeout, connect_timeout, .. } = Timeouts::default();
        let Ok(response) = timeout(connect_timeout + op_timeout, backend.inspect(&name)).await else {
            return Err(self.unreachable("no response"));
        };
        response.map_err(|error| self.unreachable(error))?;
        relays.set(Network::Refused);
        let is_bypassed = timeout(BYPASS_TIMEOUT, backend.inspect(&name)).await.is_ok_and(|response| response.is_ok());
        relays.set(Network::Healthy);
        let _ = timeout(CLOSE_TIMEOUT, backend.close()).await;
        if is_bypassed {
            return Err(unsupported("the client bypasses the relay, which covers only the hosts in the URL"));
        }
        Ok(())
    }

    fn unreachable(&self, cause: impl fmt::Display) -> Failure {
        let mut message = format!("cannot reach the service through the relay of --network-faults: {cause}");
        if self.servers.is_some() {
            message += "; this backend sees the relay's address, so TLS needs the server's name as an option";
        }
        Failure::new(Status::UNAVAILABLE, message)
    }
}

/// Resolves `host`, and prefers an address that accepts connections. For example, `localhost` has two addresses, and a
/// server may listen on only one of them.
fn resolve(host: &Host) -> Result<SocketAddr, Failure> {
    let port = host.port().ok_or_else(|| unsupported(format_args!("the relay needs a port, as in {host}:PORT")))?;
    let addresses = Vec::from_iter((host.name(), port).to_socket_addrs().into_iter().flatten());
    let accepts = |address: &&SocketAddr| TcpStream::connect_timeout(address, Timeouts::default().op_timeout).is_ok();
    let address = addresses.iter().find(accepts).or(addresses.first());
    address.copied().ok_or_else(|| Failure::new(Status::UNAVAILABLE, format!("cannot resolve {host}")))
}

fn unsupported(reason: impl fmt::Display) -> Failure {
    Failure::new(Status::CONFIG, format!("cannot use --network-faults: {reason}"))
}
