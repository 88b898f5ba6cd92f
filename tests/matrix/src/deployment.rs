use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;

use lock_lab::{Data, Direction, Flow, Kubernetes, Relay, Server, ServerError};

use crate::backends::Kind;
use crate::certificate::Certificate;
use crate::servers::{Access, Options, PASSWORD, Servers};
use crate::users::Users;

/// A lock service that starts without data. It runs until the last clone of this value is dropped.
#[derive(Clone)]
pub struct Deployment {
    /// The backend.
    pub kind: Kind,
    /// The relay in front of each server. Empty unless `Options::round_trip` is set. The relays run on the runtime that
    /// started the deployment.
    pub relays: Arc<[Relay]>,
    /// The parts of [`url`](Self::url).
    pub access: Access,
    servers: Arc<dyn Servers>,
    _certificate: Option<Certificate>,
}

impl Deployment {
    /// Starts a service with the default options.
    pub async fn start(kind: Kind) -> Self {
        Self::start_with(kind, Options::default()).await.unwrap()
    }

    /// Starts a service behind relays.
    pub async fn relayed(kind: Kind) -> Self {
        Self::start_with(kind, Options::relayed()).await.unwrap()
    }

    /// Starts a service with TLS, behind relays.
    pub async fn with_tls(kind: Kind, certificate: &Certificate) -> Self {
        Self::start_with(kind, Options { tls: Some(certificate), ..Options::relayed() }).await.unwrap()
    }

    /// Starts a service, and waits until it is ready.
    pub async fn start_with(kind: Kind, options: Options<'_>) -> Result<Self, ServerError> {
        let servers = kind.start(options).await?;
        let mut addresses = match options.tls {
            Some(_) => servers.tls_addresses(),
            None => servers.all().iter().map(Server::address).collect(),
        };
        let mut relays = Vec::new();
        if let Some(round_trip) = options.round_trip {
            for address in &mut addresses {
                let relay = Relay::to(*address).await.unwrap();
                if !round_trip.is_zero() {
                    relay.set(Direction::ToServer, Flow::Delay(round_trip / 2));
                    relay.set(Direction::ToClient, Flow::Delay(round_trip / 2));
                }
                *address = relay.address();
                relays.push(relay);
            }
        }
        let access = Access {
            host: "127.0.0.1",
            ports: addresses.iter().map(SocketAddr::port).collect(),
            has_tls: options.tls.is_some(),
            userinfo: options.has_password.then(|| format!("app:{PASSWORD}@")),
            options: options.tls.map(|certificate| format!("ca={}", certificate.ca())).unwrap_or_default(),
        };
        Ok(Self { kind, relays: relays.into(), servers, access, _certificate: options.tls.cloned() })
    }

    /// Returns the lock URL. If the deployment has relays, a password or TLS, the URL includes the relays' addresses,
    /// the password or the option `ca`, respectively.
    pub fn url(&self) -> String {
        self.url_for(self.access.clone())
    }

    /// Returns the lock URL with `options` in place of the default option `ca`.
    pub fn url_with(&self, options: &str) -> String {
        self.url_for(Access { options: options.to_owned(), ..self.access.clone() })
    }

    /// Like `url_with`, but with other addresses. `route` receives each server's own address, and returns the address
    /// to put in the URL.
    pub fn url_via(&self, options: &str, route: impl FnMut(SocketAddr) -> SocketAddr) -> String {
        let ports = self.addresses().into_iter().map(route).map(|address| address.port()).collect();
        self.url_for(Access { ports, options: options.to_owned(), ..self.access.clone() })
    }

    /// Returns the URL that has these parts.
    pub fn url_for(&self, access: Access) -> String {
        let mut url = self.servers.url(&access);
        if !access.options.is_empty() {
            url.push(if url.contains('?') { '&' } else { '?' });
        }
        url + &access.options
    }

    /// Returns the servers.
    pub fn servers(&self) -> &[Server] {
        self.servers.all()
    }

    /// Returns the servers' own addresses, which let an administrator bypass the relays.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.servers().iter().map(Server::address).collect()
    }

    /// Returns the Kubernetes cluster. The deployment must be of the kind [`Kind::Kubernetes`].
    pub fn kubernetes(&self) -> &Kubernetes {
        <dyn Any>::downcast_ref(&*self.servers).unwrap()
    }

    /// Applies a fault to all relays.
    pub fn each_relay(&self, change: impl Fn(&Relay)) {
        assert!(!self.relays.is_empty(), "the deployment has no relays");
        self.relays.iter().for_each(change);
    }

    /// Changes the password of the user `app`. On some backends, this restarts the servers.
    pub async fn set_password(&self, password: &str) {
        self.servers.set_password(password).await;
    }

    /// Adds users to a deployment with a password. A client must hold a lock, so that the objects to grant exist.
    pub async fn add_users(&self) -> Users {
        self.servers.add_users().await
    }

    /// On etcd and ZooKeeper, where a client certificate names the user, reserves the locks for the subject of
    /// [`Certificate::signed`]. A client must hold a lock.
    pub fn restrict_to_certificate(&self) {
        self.servers.restrict_to_certificate();
    }

    /// Kills all servers, and starts them again.
    pub fn restart(&self, data: Data) -> impl Future<Output = ()> + Send + use<> {
        let servers = Arc::clone(&self.servers);
        async move { servers.restart(data).await }
    }
}
