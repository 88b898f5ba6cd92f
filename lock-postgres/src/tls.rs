//! Implements libpq's TLS modes with the TLS client of `lock-net`.
use std::path::{Path, PathBuf};
use std::pin::Pin;

use lock_core::{Error, ErrorKind, Result, Tls};
use lock_net::{HAS_TLS, TlsClient, TlsLoader, merge_tls};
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
    /// `None` means `prefer`, unless the environment sets it.
    pub(crate) channel_binding: Option<ChannelBinding>,
    pub(crate) negotiation: SslNegotiation,
    /// Whether the configuration sets the TLS mode. If so, environment variables do not change the mode. `ssl=true`
    /// sets none: it asks for TLS, and leaves open what is verified.
    pub(crate) has_mode: bool,
    /// Whether the configuration decides which certificates are trusted. If so, neither environment variables nor
    /// libpq's default file change them.
    pub(crate) has_roots: bool,
}

/// What a policy guarantees, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Security {
    Optional,
    Encrypted,
    VerifiedChain,
    VerifiedName,
}

impl TlsPolicy {
    pub(crate) fn disabled() -> Self {
        Self {
            settings: None,
            is_required: false,
            checks_name: true,
            channel_binding: None,
            negotiation: SslNegotiation::Postgres,
            has_mode: false,
            has_roots: false,
        }
    }

    pub(crate) fn preferred() -> Self {
        let settings = if HAS_TLS { Some(Tls::new().without_verification()) } else { None };
        Self { settings, ..Self::disabled() }
    }

    pub(crate) fn required(tls: Tls) -> Self {
        Self { settings: Some(tls), is_required: true, ..Self::disabled() }
    }

    pub(crate) fn security(&self) -> Security {
        let Some(tls) = &self.settings else { return Security::Optional };
        if !self.is_required {
            Security::Optional
        } else if !tls.verifies_server() {
            Security::Encrypted
        } else if !self.checks_name {
            Security::VerifiedChain
        } else {
            Security::VerifiedName
        }
    }

    /// Returns the file with the trusted certificates.
    pub(crate) fn ca(&self) -> Option<&Path> {
        self.settings.as_ref()?.ca()
    }

    /// Returns the policy after a call of `with_tls(tls)`, which keeps what makes this policy stricter.
    pub(crate) fn with_settings(&self, tls: Tls) -> Self {
        let tls = merge_tls(self.settings.as_ref(), tls);
        // The earlier roots may be `sslrootcert=system`, which `Tls` cannot express.
        let keeps_roots = self.has_roots && self.security() >= Security::VerifiedChain;
        Self {
            channel_binding: self.channel_binding.filter(|binding| *binding == ChannelBinding::Require),
            has_mode: true,
            has_roots: keeps_roots || tls.ca().is_some() || !tls.verifies_server(),
            ..Self::required(tls)
        }
    }

    /// Returns a copy of this policy that requires TLS at the level `security`. If `ca` is `None`, the new policy
    /// trusts the system's root certificates.
    pub(crate) fn requiring(&self, security: Security, ca: Option<PathBuf>) -> Self {
        let old = self.settings.clone().unwrap_or_default();
        let mut tls = Tls::new();
        if let Some(ca) = ca {
            tls = tls.with_ca(ca);
        }
        if let Some(name) = old.server_name() {
            tls = tls.with_server_name(name);
        }
        if let Some((certificate, key)) = old.identity() {
            tls = tls.with_identity(certificate, key);
        }
        if security < Security::VerifiedChain {
            tls = tls.without_verification();
        }
        Self { settings: Some(tls), is_required: true, checks_name: security == Security::VerifiedName, ..*self }
    }

    /// Reads the certificates for a connection to `host`.
    pub(crate) async fn load(&self, loader: &TlsLoader, host: &str) -> Result<Handshake> {
        let client = if self.checks_name {
            loader.load(self.settings.as_ref(), host).await?
        } else {
            loader.load_for_any_name(self.settings.as_ref(), host).await?
        };
        Ok(Handshake { client: client.map(|client| client.with_alpn("postgresql")) })
    }
}

/// The handshake that tokio-postgres starts once the server has agreed to TLS.
#[derive(Clone)]
pub(crate) struct Handshake {
    client: Option<TlsClient>,
}

impl Handshake {
    pub(crate) fn disabled() -> Self {
        Self { client: None }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.client.is_some()
    }
}

impl TlsConnect<Transport> for Handshake {
    type Stream = Transport;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Transport>> + Send>>;

    fn connect(self, transport: Transport) -> Self::Future {
        Box::pin(async move {
            let client = self.client.ok_or_else(|| Error::new(ErrorKind::Unexpected, "TLS is disabled"))?;
            transport.start_tls(&client).await
        })
    }
}
