use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::assertions::soon;

/// Waits until the server at `address` presents a certificate in a TLS handshake. Requires the `openssl` program.
///
/// ZooKeeper opens its TLS port after its plain port, and loads its TLS code and keys during the first handshake. On a
/// busy machine, that handshake can take longer than a client's connect timeout.
///
/// # Panics
///
/// Panics if `openssl` cannot be run, or after [`PATIENCE`](crate::PATIENCE).
pub async fn wait_for_tls(address: SocketAddr) {
    // The exit status is not checked, because the server may require a client certificate.
    let presents_certificate = move || {
        let output = Command::new("openssl").args(["s_client", "-connect", &address.to_string()]).output();
        String::from_utf8_lossy(&output.expect("cannot run openssl").stdout).contains("BEGIN CERTIFICATE")
    };
    soon(async {
        while !spawn_blocking(presents_certificate).await.expect("the handshake task failed") {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}
