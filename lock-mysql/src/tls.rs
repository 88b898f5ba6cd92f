//! MySQL's TLS modes, in the spellings of its drivers.
use lock_core::{Error, ErrorKind, Result, Settings, Tls};
use lock_net::{HAS_TLS, TlsClient, TlsLoader, check_tls};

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
    pub(crate) fn from_settings(settings: &mut Settings<'_>) -> Result<Self> {
        let ca = settings.aliased(&["ca", "ssl-ca", "ssl_ca", "sslca"])?;
        let name = settings.text("tls_server_name");
        let certificate = settings.aliased(&["cert", "ssl-cert", "ssl_cert", "sslcert"])?;
        let mut tls = match (certificate, settings.aliased(&["key", "ssl-key", "ssl_key", "sslkey"])?) {
            (Some(certificate), Some(key)) => Tls::new().with_identity(certificate, key),
            (None, None) => Tls::new(),
            _ => return Err(settings.invalid("expected cert= with key= for the client, or ca= for the server")),
        };
        tls = name.into_iter().fold(ca.into_iter().fold(tls, Tls::with_ca), Tls::with_server_name);
        let verifies = settings.flag("tls_verify")?;
        let demands = ["ssl_check_hostname", "ssl_verify_cert", "ssl_verify_identity"].map(|it| settings.unlisted(it));
        if demands.iter().flatten().any(|value| !value.eq_ignore_ascii_case("true")) {
            return Err(settings.invalid("to verify less, use only ssl-mode=VERIFY_CA or ssl-mode=REQUIRED"));
        }
        let verifies = verifies.or((demands != [None; 3]).then_some(true));
        let mode = match (stated_mode(settings)?, verifies) {
            (Some(Mode::Disabled), None) if ca.or(name).or(certificate).is_none() => Mode::Disabled,
            (Some(Mode::Disabled), _) | (Some(Mode::VerifyCa | Mode::VerifyIdentity), Some(false)) => {
                return Err(settings.invalid("ssl-mode contradicts the other TLS options"));
            }
            (_, Some(false)) => Mode::Required,
            _ if verifies.is_some() || name.is_some() => Mode::VerifyIdentity,
            (Some(Mode::VerifyCa), _) if ca.is_none() => return Err(settings.invalid("VERIFY_CA requires ca=")),
            (Some(mode @ (Mode::VerifyCa | Mode::VerifyIdentity)), _) => mode,
            _ if settings.unlisted("ca").or(settings.unlisted("ssl_ca")).is_some() => Mode::VerifyIdentity,
            _ if ca.is_some() => Mode::VerifyCa,
            (mode, _) => mode.unwrap_or(if certificate.is_some() { Mode::Required } else { Mode::Preferred }),
        };
        if mode >= Mode::Required {
            check_tls(&tls)?;
        }
        Ok(Self { mode, settings: if mode < Mode::VerifyCa { tls.without_verification() } else { tls } })
    }

    /// Reads the certificates, or returns `None` for a connection without TLS.
    pub(crate) async fn load(&self, loader: &TlsLoader, host: &str, is_offered: bool) -> Result<Option<TlsClient>> {
        match self.mode {
            Mode::Disabled => Ok(None),
            Mode::Preferred if !(is_offered && HAS_TLS) => Ok(None),
            _ if !is_offered => Err(Error::new(ErrorKind::Denied, "TLS is required, but the server does not offer it")),
            Mode::VerifyCa => loader.load_for_any_name(Some(&self.settings), host).await,
            _ => loader.load(Some(&self.settings), host).await,
        }
    }
}

fn stated_mode(settings: &mut Settings<'_>) -> Result<Option<Mode>> {
    let options = ["ssl-mode", "ssl_mode", "sslmode", "sslMode", "ssl", "tls", "sslaccept", "useSSL"];
    let Some(value) = settings.aliased(&options)? else { return Ok(None) };
    Ok(Some(match value.to_ascii_lowercase().replace(['-', '_', ' ', '"'], "").as_str() {
        "disabled" | "disable" | "false" | "0" => Mode::Disabled,
        "preferred" | "prefer" => Mode::Preferred,
        "required" | "require" | "trust" | "skipverify" => Mode::Required,
        "acceptinvalidcerts" | "{rejectunauthorized:false}" => Mode::Required,
        "verifyca" => Mode::VerifyCa,
        "verifyidentity" | "verifyfull" | "true" | "1" | "strict" | "{rejectunauthorized:true}" => Mode::VerifyIdentity,
        _ => {
            return Err(
                settings.invalid("expected ssl-mode=DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")
            );
        }
    }))
}
