//! Opens a tunnel through an HTTP or SOCKS5 proxy. The TLS connection to the server runs inside the tunnel, so the
//! proxy can neither cache a response nor resend a request.
use std::fmt;
use std::future::ready;
use std::io;

use http_body_util::Empty;
use hyper::body::Bytes;
use hyper::client::conn::http1::handshake;
use hyper::header::{HOST, PROXY_AUTHORIZATION};
use hyper::{Request, StatusCode, Uri};
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use lock_core::internal::with_causes;
use lock_core::{Address, Error, ErrorKind, Result, Tls, read_files};
use tower::{ServiceExt, service_fn};

use crate::detour::Detour;
use crate::host::RemoteHost;
use crate::stream::Stream;
use crate::timeouts::Deadline;
use crate::tls::{Certificates, Pem, TlsClient};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Http,
    Https,
    Socks5,
}

/// A proxy. `Display` and `Debug` omit its credentials.
#[derive(Debug)]
pub(super) struct Proxy {
    protocol: Protocol,
    host: RemoteHost,
    url: Intercept,
    /// The authorities that may sign the certificate of an `https://` proxy, beside those of the system.
    ca: Option<Pem>,
}

impl Proxy {
    /// Parses the URL of a proxy. `setting` is the name of the variable or field that contains the URL, for error
    /// messages.
    pub(super) fn parse(url: &str, setting: &str, ca: Option<Pem>, detour: &Detour) -> Result<Self> {
        let invalid = || {
            let expected = "http://, https:// or socks5://, and then [USER:PASSWORD@]HOST[:PORT] with %40 for '@'";
            Error::new(ErrorKind::InvalidConfig, format!("invalid {setting}: expected {expected}"))
        };
        // hyper-util parses the URL of a proxy only while it matches the proxy to a server, so this matches it to a
        // dummy server.
        let any_server = Uri::from_static("https://server");
        let url = Matcher::builder().https(url).build_lossy().intercept(&any_server).ok_or_else(invalid)?;
        let (protocol, default_port) = match url.uri().scheme_str() {
            Some("http") => (Protocol::Http, 80),
            Some("https") => (Protocol::Https, 443),
            Some("socks5" | "socks5h") => (Protocol::Socks5, 1080),
            _ => return Err(invalid()),
        };
        let host = url.uri().host().ok_or_else(invalid)?.trim_matches(['[', ']']);
        let address = Address::from((host, url.uri().port_u16().unwrap_or(default_port)));
        let host = RemoteHost::new(address).with_detour(detour.clone());
        Ok(Self { protocol, host, url, ca })
    }

    /// Returns a connection to `server` through the proxy. The proxy resolves the server's name.
    pub(super) async fn tunnel(&self, server: &Address, deadline: Deadline) -> Result<Stream> {
        let tls = if self.protocol == Protocol::Https { Some(self.tls_client().await?) } else { None };
        let attempt = async |address, _| {
            let stream = Stream::connect(address, tls.as_ref()).await?;
            match self.protocol {
                Protocol::Http | Protocol::Https => self.send_connect(stream, server).await,
                Protocol::Socks5 => self.negotiate_socks(stream, server).await,
            }
        };
        self.host.connect(deadline, attempt).await
    }

    /// The other TLS settings are for the server. In particular, the proxy never gets the client's certificate.
    async fn tls_client(&self) -> Result<TlsClient> {
        let host = self.host.address().host.clone();
        let certificates = Certificates { ca: self.ca.clone(), identity: None };
        read_files(move || TlsClient::with_system_roots(&Tls::new(), &host, certificates)).await
    }

    async fn send_connect(&self, stream: Stream, server: &Address) -> Result<Stream> {
        let mut request = Request::connect(server.to_string()).header(HOST, server.to_string());
        if let Some(credentials) = self.url.basic_auth() {
            request = request.header(PROXY_AUTHORIZATION, credentials);
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(unavailable)?;
        let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(unavailable)?;
        tokio::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await.map_err(unavailable)?;

        if response.status().is_success() {
            let upgraded = hyper::upgrade::on(response).await.map_err(unavailable)?;
            let tunnel = upgraded.downcast::<TokioIo<Stream>>().expect("it is the same stream");
            return Ok(tunnel.io.into_inner());
        }
        let (kind, summary) = match response.status() {
            StatusCode::PROXY_AUTHENTICATION_REQUIRED => (ErrorKind::Denied, "it requires a valid user and password"),
            StatusCode::FORBIDDEN => (ErrorKind::Denied, "it denied the connection"),
            _ => (ErrorKind::Unavailable, "it did not connect to the server"),
        };
        Err(Error::new(kind, format!("{summary} (HTTP {})", response.status().as_u16())))
    }

    async fn negotiate_socks(&self, stream: Stream, server: &Address) -> Result<Stream> {
        // `SocksV5` expects a connector. This one returns the open stream, once.
        let mut unused_stream = Some(TokioIo::new(stream));
        let connector = service_fn(move |_: Uri| {
            let stream = unused_stream.take();
            ready(stream.ok_or(io::Error::from(io::ErrorKind::NotConnected)))
        });
        let mut socks = SocksV5::new(self.url.uri().clone(), connector);
        if let Some((user, password)) = self.url.raw_auth() {
            socks = socks.with_auth(user.to_owned(), password.to_owned());
        }
        let server = format!("https://{server}").parse::<Uri>().map_err(unavailable)?;
        Ok(socks.oneshot(server).await.map_err(unavailable)?.into_inner())
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the proxy {}", self.host.address())
    }
}

fn unavailable(error: impl std::error::Error + 'static) -> Error {
    Error::new(ErrorKind::Unavailable, with_causes(&error))
}
