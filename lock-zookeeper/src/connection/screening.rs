//! Keeps the client crate away from a server that is not ZooKeeper.
//!
//! The crate opens its own socket, reads the first four bytes that it receives as the length of a response, and buffers
//! that much. The `HTTP` at the start of a download means 1.2 GB. So the client first sends a four-letter command to
//! each address. ZooKeeper responds with one line and closes the connection, whether or not the command is enabled.
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind};
use lock_net::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::connection::failure::Failure;

const MAX_RESPONSE_KIB: usize = 64;

/// The addresses that have passed the check.
#[derive(Debug, Default)]
pub(crate) struct Screening(Mutex<HashSet<SocketAddr>>);

impl Screening {
    /// Fails if the server is unreachable, or is certainly not ZooKeeper. `limit` applies to connecting, and again to
    /// the response.
    pub(crate) async fn check(&self, address: SocketAddr, limit: Duration) -> Result<(), Failure> {
        if lock(&self.0).contains(&address) {
            return Ok(());
        }
        let connected = timeout(limit, Stream::connect(address, None)).await.map_err(|_| Failure::Unresponsive)?;
        let mut stream = connected.map_err(|error| Failure::of_connecting(error, false))?;
        let mut response = Vec::new();
        let exchange = async {
            stream.write_all(b"ruok").await?;
            stream.shutdown().await?;
            stream.take((MAX_RESPONSE_KIB << 10) as u64 + 1).read_to_end(&mut response).await
        };
        // A compatible server or a proxy may not know the command, so neither silence nor a reset is a failure.
        let _ = timeout(limit, exchange).await;

        if response.starts_with(b"HTTP/") {
            return Err(wrong_server("the server speaks HTTP"));
        }
        if response.len() > MAX_RESPONSE_KIB << 10 {
            return Err(wrong_server(&format!("response too large: the limit is {MAX_RESPONSE_KIB} KiB")));
        }
        if !response.is_empty() {
            lock(&self.0).insert(address);
        }
        Ok(())
    }
}

fn wrong_server(evidence: &str) -> Failure {
    let message = format!("{evidence}; check that the address is ZooKeeper's client port");
    Failure::Unreachable(Error::new(ErrorKind::Unavailable, message).lasting())
}
