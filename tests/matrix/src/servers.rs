//! What each backend of the matrix has to implement.
use std::any::Any;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::async_trait;
use lock_lab::{Data, Server, Setup};

use crate::certificate::Certificate;
use crate::users::Users;

/// The initial password of the user `app`.
pub const PASSWORD: &str = "hunter2-first";

/// How a backend is deployed. The default is the smallest and least secure deployment.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// Enables TLS with this certificate.
    pub tls: Option<&'a Certificate>,
    /// Whether the servers require mutual TLS. Clients then have to present the certificate in `tls` too.
    pub is_mutual: bool,
    /// Whether clients authenticate as `app`, with [`PASSWORD`].
    pub has_password: bool,
    /// If set, a relay in front of each server adds this round-trip time.
    pub round_trip: Option<Duration>,
    /// Whether to start more servers: three for etcd or ZooKeeper, and five for Redlock. A large etcd or ZooKeeper
    /// deployment does not support TLS.
    pub is_large: bool,
    /// Command-line arguments for each server. For ZooKeeper, these are lines for `zoo.cfg` instead.
    pub settings: &'a [&'a str],
    /// Environment variables for each server. They are ignored for etcd, Kubernetes and Redis Cluster.
    pub environment: &'a [(&'a str, &'a str)],
}

impl Options<'_> {
    /// Returns the default options, plus relays that add no delay.
    pub fn relayed() -> Self {
        Self { round_trip: Some(Duration::ZERO), ..Self::default() }
    }

    /// Adds the environment variables to a server's setup.
    pub(crate) fn with_environment(&self, mut setup: Setup) -> Setup {
        for (name, value) in self.environment {
            setup = setup.with_env(name, value);
        }
        setup
    }
}

/// The parts of a URL, which each backend spells in its own way.
#[derive(Clone)]
pub struct Access {
    /// The host name or IP address, which all servers share.
    pub host: &'static str,
    /// The port of each server.
    pub ports: Vec<u16>,
    /// Whether the URL selects TLS. This changes the scheme only for a backend that has a separate scheme for TLS.
    pub has_tls: bool,
    /// The text before the hosts: `app:PASSWORD@`, `app@` or an empty string. With `None`, the URL uses the
    /// administrator's account.
    pub userinfo: Option<String>,
    /// The URL's query options, separated by `&`.
    pub options: String,
}

impl Access {
    /// Returns the servers as `HOST:PORT,HOST:PORT`.
    pub fn hosts(&self) -> String {
        Vec::from_iter(self.ports.iter().map(|port| format!("{}:{port}", self.host))).join(",")
    }

    /// Returns `scheme`, with an `s` appended if the URL selects TLS.
    pub(crate) fn scheme(&self, scheme: &str) -> String {
        if self.has_tls { format!("{scheme}s") } else { scheme.to_owned() }
    }

    /// Returns the URL in the form that most backends use: `SCHEME://USERINFO@HOSTS`.
    pub(crate) fn url(&self, scheme: &str) -> String {
        format!("{}://{}{}", self.scheme(scheme), self.userinfo.as_deref().unwrap_or_default(), self.hosts())
    }
}

/// The running servers of one backend.
#[async_trait]
pub(crate) trait Servers: Any + Send + Sync {
    fn all(&self) -> &[Server];

    /// Returns the URL, without [`Access::options`].
    fn url(&self, access: &Access) -> String;

    /// Changes the password of `app`.
    async fn set_password(&self, _password: &str) {
        panic!("this deployment has no passwords");
    }

    /// See [`Deployment::add_users`](crate::Deployment::add_users).
    async fn add_users(&self) -> Users {
        panic!("this deployment has no users");
    }

    /// See [`Deployment::restrict_to_certificate`](crate::Deployment::restrict_to_certificate).
    fn restrict_to_certificate(&self) {}

    fn tls_addresses(&self) -> Vec<SocketAddr> {
        self.all().iter().map(Server::address).collect()
    }

    async fn restart(&self, data: Data) {
        for server in self.all() {
            server.kill().unwrap();
        }
        try_join_all(self.all().iter().map(|server| server.restart(data))).await.unwrap();
    }
}

/// Runs a service's own command-line client.
pub(crate) fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}
