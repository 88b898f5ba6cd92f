//! The settings that all connections of a client share, including those to the services that issue keys.
use std::path::PathBuf;

use lock_core::{Result, Tls};
use lock_net::http::{Endpoint, Pool, Route, Router};
use lock_net::{SharedTimeouts, TlsLoader};

use crate::transport::Transport;

/// The certificates to trust, unless the URL names its own.
#[derive(Clone)]
pub(crate) enum Authorities {
    System,
    Bundle(PathBuf),
    /// For a client that would also work without the profile that names the bundle.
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

    /// The platform's services are on this host, so a proxy would return its own keys.
    pub(crate) async fn local_transport(&self, endpoint: &Endpoint) -> Result<Transport> {
        self.transport_on(Route::default(), endpoint, Tls::new()).await
    }

    async fn transport_on(&self, route: Route, endpoint: &Endpoint, tls: Tls) -> Result<Transport> {
        let loader = TlsLoader::default();
        let host = &endpoint.address.host;
        let client = match &self.authorities {
            _ if !endpoint.has_tls => None,
            Authorities::Bundle(file) if tls.ca().is_none() => loader.load(Some(&tls.with_ca(file)), host).await?,
            Authorities::SystemAndBundle(file) if tls.ca().is_none() => {
                match loader.load_with_system_roots(Some(&tls.clone().with_ca(file)), host).await {
                    Ok(client) => client,
                    // Such a client does not depend on the file.
                    Err(_) => loader.load(Some(&tls), host).await?,
                }
            }
            _ => loader.load(Some(&tls), host).await?,
        };
        Ok(Transport::new(Pool::new(endpoint.clone(), client, self.timeouts.clone()).with_route(route)))
    }
}
