use std::net::SocketAddr;

use tempfile::TempDir;

use crate::kubernetes::{api_server, start_proxy, url, wait_until_ready, write_files};
use crate::{PeerNetwork, Server, ServerError};

/// Two Kubernetes API servers that share an etcd cluster of three members.
#[derive(Debug)]
#[non_exhaustive]
pub struct ControlPlane {
    /// The API servers, followed by the etcd members.
    pub servers: [Server; 5],
    /// A `kubectl proxy` for each API server, which accepts plain HTTP and acts as the administrator.
    pub proxies: [Server; 2],
    /// The network among the etcd members.
    pub network: PeerNetwork,
    files: TempDir,
}

impl ControlPlane {
    /// Starts the servers, and waits until the namespace `default` can be used.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Server::start`].
    pub async fn start() -> Result<Self, ServerError> {
        let files = write_files()?;
        let (network, members) = PeerNetwork::etcd(|setup, _| setup).await?;
        let etcd = members.each_ref().map(Server::address);
        // With fewer garbage collections, an API server needs less CPU to start.
        let setup = |port| api_server(port, &etcd, &files).with_env("GOGC", "400");
        let [first, second] = Server::start_together(|ports| ports.map(setup)).await?;
        let proxies = [start_proxy(&first, &files, "first").await?, start_proxy(&second, &files, "second").await?];
        for proxy in &proxies {
            wait_until_ready(proxy).await?;
        }
        let [one, two, three] = members;
        Ok(Self { servers: [first, second, one, two, three], proxies, network, files })
    }

    /// Waits until the API server with the index `api_server` is ready after a restart.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::System`] after a timeout.
    pub async fn wait_until_ready(&self, api_server: usize) -> Result<(), ServerError> {
        wait_until_ready(&self.proxies[api_server]).await
    }

    /// Returns the administrator's lock URL for the API server at `address`. The URL uses TLS, and bypasses
    /// `kubectl proxy`.
    pub fn url(&self, address: SocketAddr) -> String {
        url(&self.files, address, "default", "admin")
    }
}
