//! MySQL's TLS modes.
use lock_core::{Error, ErrorKind, Result, Tls};
use lock_net::{HAS_TLS, TlsClient, TlsFault, TlsLoader, tls_fault};

use crate::error::{ACCESS_DENIED, INSECURE_TRANSPORT, code};

/// The values of `ssl-mode`, ordered from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    /// Never uses TLS.
    Disabled,
    /// Uses TLS if the server offers it, and accepts any certificate.
    Preferred,
    /// Requires TLS, and accepts any certificate.
    Required,
    /// Requires a trusted certificate, whichever host it names.
    VerifyCa,
    /// Requires a trusted certificate for the host.
    VerifyIdentity,
}

/// When a client uses TLS, and what it verifies.
#[derive(Clone, Debug)]
pub(crate) struct TlsPolicy {
    pub(crate) mode: Mode,
    /// The TLS settings. Their verification is turned off if `mode` is weaker than `VerifyCa`.
    pub(crate) settings: Tls,
}

impl TlsPolicy {
    /// Requires TLS, and verifies the certificate and its name unless `settings` turn that off.
    pub(crate) fn required(settings: Tls) -> Self {
        let mode = if settings.verifies_server() { Mode::VerifyIdentity } else { Mode::Required };
        Self { mode, settings }
    }

    /// Reads the certificates, or returns `None` for a connection without TLS.
    pub(crate) async fn load(&self, loader: &TlsLoader, host: &str, is_offered: bool) -> Result<Option<TlsClient>> {
        let uses_tls = match self.mode {
            Mode::Disabled => false,
            Mode::Preferred => is_offered && HAS_TLS,
            Mode::Required | Mode::VerifyCa | Mode::VerifyIdentity => true,
        };
        if !uses_tls {
            return Ok(None);
        }
        if !is_offered {
            let message = "TLS is required, but the server does not offer it; turn it on there, or replace the \
                           URL's TLS options with ssl-mode=DISABLED";
            return Err(Error::new(ErrorKind::Denied, message));
        }
        if self.mode == Mode::VerifyCa {
            loader.load_for_any_name(Some(&self.settings), host).await
        } else {
            loader.load(Some(&self.settings), host).await
        }
    }

    /// If a handshake has failed because of TLS or for lack of it, adds a hint that names the setting to change.
    pub(crate) fn explain(&self, error: Error) -> Error {
        let hint = match (tls_fault(&error), code(&error)) {
            (Some(TlsFault::Name), _) => {
                "the certificate that MySQL generates has no name, so it needs only ca= and ssl-mode=VERIFY_CA"
            }
            (Some(TlsFault::Trust), _) => {
                "for the certificate that MySQL generates, set ca= to its ca.pem and ssl-mode=VERIFY_CA; to verify \
                 nothing, replace the TLS options with ssl-mode=REQUIRED"
            }
            (Some(TlsFault::Protocol), _) => "to connect without TLS, set ssl-mode=DISABLED",
            (_, Some(INSECURE_TRANSPORT | ACCESS_DENIED)) if self.mode == Mode::Disabled => {
                "if the server or the account requires TLS, set ssl-mode=REQUIRED"
            }
            (_, Some(INSECURE_TRANSPORT)) if !HAS_TLS => "enable a TLS feature of this crate",
            _ => return error,
        };
        error.with_rejection_hint(Some(hint))
    }
}
