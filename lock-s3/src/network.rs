//! The settings that all connections with one set of keys share, including those to the services that issue the keys.
use std::path::PathBuf;

use lock_core::{Result, Tls, read_files};
use lock_net::http::{Endpoint, Pool, Route, Router};
use lock_net::{Certificates, Pem, SharedTimeouts, TlsClient};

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

/// The contents of [`Authorities`].
#[derive(Clone)]
enum Trust {
    /// An unreadable bundle is an error only for a connection that needs it.
    Only(Result<Pem>),
    SystemAnd(Option<Pem>),
}

#[derive(Clone)]
pub(crate) struct Network {
    trust: Trust,
    /// The TLS options of the URL and the contents of their files. They are not for the services that issue keys.
    bucket_tls: Tls,
    bucket_certificates: Certificates,
    router: Router,
    timeouts: SharedTimeouts,
}

impl Network {
    /// Reads the certificate files. This may block.
    pub(crate) fn read(authorities: &Authorities, tls: Tls, router: &Router, timeouts: SharedTimeouts) -> Result<Self> {
        let bucket_certificates = Certificates::read(&tls)?;
        let trust = match authorities {
            Authorities::System => Trust::SystemAnd(None),
            Authorities::Bundle(file) => Trust::Only(Pem::read(file)),
            // The client would work without the profile, so an unreadable bundle must not stop it.
            Authorities::SystemAndBundle(file) => Trust::SystemAnd(Pem::read(file).ok()),
        };
        let bundle = match &trust {
            Trust::Only(bundle) => bundle.clone().ok(),
            Trust::SystemAnd(bundle) => bundle.clone(),
        };
        let router = router.trusting(bucket_certificates.ca.clone().or(bundle));
        Ok(Self { trust, bucket_tls: tls, bucket_certificates, router, timeouts })
    }

    pub(crate) async fn bucket_transport(&self, endpoint: &Endpoint) -> Result<Transport> {
        let route = self.router.route(endpoint)?;
        self.transport(route, endpoint, self.bucket_tls.clone(), self.bucket_certificates.clone()).await
    }

    /// Returns a transport to STS or SSO.
    pub(crate) async fn issuer_transport(&self, endpoint: &Endpoint) -> Result<Transport> {
        self.transport(self.router.route(endpoint)?, endpoint, Tls::new(), Certificates::default()).await
    }

    /// Returns a transport to the service that issues the keys of a container or an instance. It never uses a proxy:
    /// the service is local to each host, so a proxy would return the keys of its own host.
    pub(crate) async fn local_transport(&self, endpoint: &Endpoint) -> Result<Transport> {
        self.transport(Route::default(), endpoint, Tls::new(), Certificates::default()).await
    }

    async fn transport(&self, route: Route, endpoint: &Endpoint, tls: Tls, own: Certificates) -> Result<Transport> {
        let mut client = None;
        if endpoint.has_tls {
            let host = endpoint.address.host.clone();
            let trust = self.trust.clone();
            client = Some(read_files(move || tls_client(&host, &tls, own, trust)).await?);
        }
        let pool = Pool::new(endpoint.clone(), client, self.timeouts.clone());
        Ok(Transport::new(pool.with_route(route)))
    }
}

/// This may block to read the system's certificates.
fn tls_client(host: &str, tls: &Tls, own: Certificates, trust: Trust) -> Result<TlsClient> {
    if own.ca.is_some() || !tls.verifies_server() {
        return TlsClient::from_certificates(tls, host, own);
    }
    match trust {
        Trust::Only(bundle) => TlsClient::from_certificates(tls, host, Certificates { ca: Some(bundle?), ..own }),
        Trust::SystemAnd(ca) => TlsClient::with_system_roots(tls, host, Certificates { ca, ..own }),
    }
}
