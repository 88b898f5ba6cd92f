//! libpq's TLS modes, on the TLS of `lock-net`.
use std::pin::Pin;

use lock_core::{Error, ErrorKind, Result, Tls};
use lock_net::{HAS_TLS, TlsClient};
use tokio_postgres::config::{ChannelBinding, SslNegotiation};
use tokio_postgres::tls::TlsConnect;

use crate::transport::Transport;

/// When a client uses TLS, and what it verifies.
#[derive(Clone, Debug)]
pub(crate) struct TlsPolicy {
    /// `None` disables TLS.
    pub(crate) settings: Option<Tls>,
    pub(crate) is_required: bool,
    pub(crate) checks_name: bool,
    pub(crate) channel_binding: ChannelBinding,
    pub(crate) negotiation: SslNegotiation,
}

impl TlsPolicy {
    pub(crate) fn disabled() -> Self {
        Self {
            settings: None,
            is_required: false,
            checks_name: true,
            channel_binding: ChannelBinding::Prefer,
            negotiation: SslNegotiation::Postgres,
        }
    }

    pub(crate) fn preferred() -> Self {
        Self { settings: HAS_TLS.then(|| Tls::new().without_verification()), ..Self::disabled() }
    }

    pub(crate) fn required(tls: Tls) -> Self {
        Self { settings: Some(tls), is_required: true, ..Self::disabled() }
    }

    /// Reads the certificates for a connection to `host`.
    pub(crate) async fn load(&self, host: &str) -> Result<Handshake> {
        let client = if self.checks_name {
            TlsClient::load(self.settings.as_ref(), host).await?
        } else {
            TlsClient::load_for_any_name(self.settings.as_ref(), host).await?
        };
        Ok(Handshake(client.map(|client| client.with_alpn("postgresql"))))
    }
}

/// The handshake that tokio-postgres starts once the server has agreed to TLS.
#[derive(Clone, Default)]
pub(crate) struct Handshake(Option<TlsClient>);

impl Handshake {
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }
}

impl TlsConnect<Transport> for Handshake {
    type Stream = Transport;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Transport>> + Send>>;

    fn connect(self, transport: Transport) -> Self::Future {
        Box::pin(async move {
            let client = self.0.ok_or_else(|| Error::new(ErrorKind::Unexpected, "TLS is disabled"))?;
            transport.start_tls(&client).await
        })
    }
}
