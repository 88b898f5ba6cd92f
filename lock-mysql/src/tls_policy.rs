//! MySQL's TLS modes.
use lock_core::{Error, ErrorKind, Result, Tls};
use lock_net::{HAS_TLS, TlsClient, TlsFault, TlsLoader, tls_fault};

use crate::error::{ACCESS_DENIED, INSECURE_TRANSPORT, code};

/// From the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Disabled,
    Preferred,
    Required,
    VerifyCa,
    VerifyIdentity,
}

/// When a client uses TLS, and what it verifies.
#[derive(Clone, Debug)]
pub(crate) struct TlsPolicy {
    pub(crate) mode: Mode,
    pub(crate) settings: Tls,
}

impl TlsPolicy {
    /// Reads the certificates, or returns `None` for a connection without TLS.
    pub(crate) async fn load(&self, loader: &TlsLoader, host: &str, is_offered: bool) -> Result<Option<TlsClient>> {
        match self.mode {
            Mode::Disabled => Ok(None),
            Mode::Preferred if !(is_offered && HAS_TLS) => Ok(None),
            _ if !is_offered => {
                let message = "TLS is required, but the server does not offer it; turn it on there, or replace the \
                               URL's TLS options with ssl-mode=DISABLED";
                Err(Error::new(ErrorKind::Denied, message))
            }
            Mode::VerifyCa => loader.load_for_any_name(Some(&self.settings), host).await,
            _ => loader.load(Some(&self.settings), host).await,
        }
    }

    /// Adds the setting that helps, if a handshake has failed because of TLS or for lack of it.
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
