//! The settings that all connections of a client share, including those to the services that issue keys.
use std::path::PathBuf;

use lock_core::{Result, Tls};
use lock_net::http::{Endpoint, Pool, Route, Router};
use lock_net::{SharedTimeouts, TlsClient, TlsLoader};

use crate::transport::Transport;

/// The certificates to trust, unless the URL names its own.
#[derive(Clone)]
pub(crate) enum Authorities {
    System,
    Bundle(PathBuf),
    /// The system's certificates, and the bundle that a profile names. Used when the client's keys come from somewhere
    /// else, so that the client does not depend on the profile.
    SystemAndBundle(PathBuf),
}

#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) authorities: Authorities,
    pub(crate) router: Router,
    pub(crate) timeouts: SharedTimeouts,
}

impl Network {
    pub(crate) async fn transport(&self, endpoint: &Endpoint, tls: Tls) -> Result<Transport> {
        self.transport_on(self.router.route(endpoint)?, endpoint, tls).await
    }

    /// Returns a transport to the service that issues the keys of a container or an instance. It never uses a proxy:
    /// the service is local to each host, so a proxy would return the keys of its own host.
    pub(crate) async fn local_transport(&self, endpoint: &Endpoint) -> Result<Transport> {
        self.transport_on(Route::default(), endpoint, Tls::new()).await
    }

    async fn transport_on(&self, route: Route, endpoint: &Endpoint, tls: Tls) -> Result<Transport> {
        let client = if endpoint.has_tls { self.tls_client(&endpoint.address.host, tls).await? } else { None };
        let pool = Pool::new(endpoint.clone(), client, self.timeouts.clone());
        Ok(Transport::new(pool.with_route(route)))
    }

    async fn tls_client(&self, host: &str, tls: Tls) -> Result<Option<TlsClient>> {
        let loader = TlsLoader::default();
        if tls.ca().is_some() {
            return loader.load(Some(&tls), host).await;
        }
        match &self.authorities {
            Authorities::System => loader.load(Some(&tls), host).await,
            Authorities::Bundle(file) => loader.load(Some(&tls.with_ca(file)), host).await,
            Authorities::SystemAndBundle(file) => {
                let with_bundle = tls.clone().with_ca(file);
                match loader.load_with_system_roots(Some(&with_bundle), host).await {
                    Ok(client) => Ok(client),
                    // The client would work without the profile, so an invalid bundle must not stop it.
                    Err(_) => loader.load(Some(&tls), host).await,
                }
            }
        }
    }
}
