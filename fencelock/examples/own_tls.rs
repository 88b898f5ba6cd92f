//! Sends `PING` to Redis over the application's own TLS connection, before and after it acquires a lock at each URL.
//!
//! Arguments: `CA_FILE REDIS_ADDRESS URL...`. rustls chooses the provider here, so the build must contain only one.
use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [ca, address, urls @ ..] = &arguments[..] else { return Err("expected CA_FILE REDIS_ADDRESS URL...".into()) };
    ping(ca, address.parse()?)?;
    for url in urls {
        let guard = fencelock::connect(url).await?.lock("example").acquire().await?;
        println!("token {}", guard.token());
        guard.finish().await?;
    }
    ping(ca, address.parse()?)
}

fn ping(ca: &str, address: SocketAddr) -> Result<(), Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca)?)?;
    #[allow(deprecated, reason = "many applications and libraries let rustls choose")]
    let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let connection = ClientConnection::new(Arc::new(config), address.ip().into())?;
    let mut stream = StreamOwned::new(connection, TcpStream::connect(address)?);
    stream.write_all(b"PING\r\n")?;
    println!("{}", BufReader::new(stream).lines().next().ok_or("no response")??);
    Ok(())
}
