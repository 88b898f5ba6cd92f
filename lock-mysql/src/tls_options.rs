//! Reads the TLS options of a URL, in the spellings of MySQL's drivers.
use lock_core::{LockUrl, Result, Settings, Tls};
use lock_net::check_tls;

use crate::tls_policy::{Mode, TlsPolicy};

/// What the options state, before they are checked against each other.
struct Stated {
    mode: Option<Mode>,
    verifies: Option<bool>,
    verifies_name: Option<bool>,
    /// Whether the spelling of the `ca` option implies that the host's name is verified too.
    ca_implies_name: bool,
    files: Tls,
}

pub(crate) fn policy(url: &LockUrl, settings: &mut Settings<'_>) -> Result<TlsPolicy> {
    let mut stated = Stated {
        files: files(settings)?,
        ca_implies_name: settings.unlisted("ca").or(settings.unlisted("ssl_ca")).is_some(),
        mode: named_mode(settings)?,
        verifies: aliased_flag(settings, &["tls_verify", "ssl_verify_cert", "sslverify"])?,
        verifies_name: None,
    };
    for name in ["ssl_check_hostname", "ssl_verify_identity"] {
        // In Python's drivers, either one turns the check on.
        stated.verifies_name = stated.verifies_name.max(unlisted_flag(settings, name)?);
    }
    if settings.unlisted("tls_verify").is_some() {
        stated.verifies_name = None;
    }
    let jdbc_mode = jdbc_mode(url, settings)?;
    stated.mode = stated.mode.or(jdbc_mode);
    let mode = stated.effective_mode().map_err(|why| settings.invalid(why))?;
    if mode >= Mode::Required {
        check_tls(&stated.files)?;
    }
    let settings = if mode < Mode::VerifyCa { stated.files.without_verification() } else { stated.files };
    Ok(TlsPolicy { mode, settings })
}

impl Stated {
    fn effective_mode(&self) -> Result<Mode, &'static str> {
        const CONTRADICTION: &str = "ssl-mode contradicts the other TLS options";
        let has_ca = self.files.ca().is_some();
        let has_name = self.files.server_name().is_some();
        let has_identity = self.files.identity().is_some();
        let demands_checks = self.verifies == Some(true) || self.verifies_name == Some(true);
        if self.mode == Some(Mode::Disabled) {
            let needs_tls = demands_checks || has_ca || has_name || has_identity;
            return if needs_tls { Err(CONTRADICTION) } else { Ok(Mode::Disabled) };
        }
        if self.verifies == Some(false) {
            let needs_checks = self.mode >= Some(Mode::VerifyCa) || demands_checks;
            return if needs_checks { Err(CONTRADICTION) } else { Ok(Mode::Required) };
        }
        let mode = match self.verifies_name {
            Some(false) if has_name || self.mode == Some(Mode::VerifyIdentity) => return Err(CONTRADICTION),
            Some(false) if has_ca || demands_checks => Mode::VerifyCa,
            _ if demands_checks || has_name => Mode::VerifyIdentity,
            _ => match self.mode {
                Some(mode @ (Mode::VerifyCa | Mode::VerifyIdentity)) => mode,
                _ if self.ca_implies_name => Mode::VerifyIdentity,
                _ if has_ca => Mode::VerifyCa,
                Some(mode) => mode,
                None if has_identity => Mode::Required,
                None => Mode::Preferred,
            },
        };
        if mode == Mode::VerifyCa && !has_ca {
            return Err("VERIFY_CA requires ca=");
        }
        Ok(mode)
    }
}

fn files(settings: &mut Settings<'_>) -> Result<Tls> {
    let mut ca = settings.aliased(&["ca", "ssl-ca", "ssl_ca", "sslca", "serverSslCert"])?;
    let certificate = settings.aliased(&["cert", "ssl-cert", "ssl_cert", "sslcert"])?;
    let key = settings.aliased(&["key", "ssl-key", "ssl_key", "sslkey"])?;
    let mut tls = Tls::new();
    match (certificate, key) {
        (Some(certificate), Some(key)) => tls = tls.with_identity(certificate, key),
        // In Prisma, it is the server's certificate.
        (Some(_), None) if ca.is_none() && settings.unlisted("sslcert").is_some() => ca = certificate,
        (None, None) => {}
        _ => return Err(settings.invalid("expected cert= with key= for the client, or ca= for the server")),
    }
    if let Some(ca) = ca {
        tls = tls.with_ca(ca);
    }
    if let Some(name) = settings.text("tls_server_name") {
        tls = tls.with_server_name(name);
    }
    Ok(tls)
}

fn named_mode(settings: &mut Settings<'_>) -> Result<Option<Mode>> {
    let value = settings.aliased(&["ssl-mode", "ssl_mode", "sslmode", "sslMode", "ssl", "tls", "sslaccept"])?;
    let is_disabled = unlisted_flag(settings, "ssl_disabled")? == Some(true);
    match value {
        Some(_) if is_disabled => Err(settings.invalid("both ssl-mode= and ssl_disabled= are set; keep one of them")),
        Some(value) => parse_mode(settings, value).map(Some),
        None => Ok(is_disabled.then_some(Mode::Disabled)),
    }
}

/// Reads the options that JDBC's drivers had before `sslMode`, and ignore if that is set.
fn jdbc_mode(url: &LockUrl, settings: &mut Settings<'_>) -> Result<Option<Mode>> {
    let use_ssl = settings.unlisted("useSSL").or_else(|| settings.unlisted("useSsl"));
    let is_required = unlisted_flag(settings, "requireSSL")? == Some(true);
    let trusts = unlisted_flag(settings, "trustServerCertificate")?;
    let verifies = unlisted_flag(settings, "verifyServerCertificate")?.or(trusts.map(|trusts| !trusts));
    // `useSSL=true` verifies the server in MariaDB's driver, but not in Connector/J.
    let is_connector_j = url.scheme() == "jdbc+mysql" || is_required;
    Ok(match (use_ssl.map(|value| parse_mode(settings, value)).transpose()?, verifies) {
        (Some(Mode::Disabled), _) => Some(Mode::Disabled),
        (_, Some(true)) => Some(Mode::VerifyIdentity),
        (Some(Mode::VerifyIdentity), _) if is_connector_j || verifies == Some(false) => Some(Mode::Required),
        (Some(mode), _) => Some(mode),
        (None, _) => is_required.then_some(Mode::Required),
    })
}

fn parse_mode(settings: &Settings<'_>, value: &str) -> Result<Mode> {
    Ok(match value.to_ascii_lowercase().replace(['-', '_', ' ', '"'], "").as_str() {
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
    })
}

/// Reads a flag that has our name, and then those of other drivers. The first one that is set decides.
pub(crate) fn aliased_flag(settings: &mut Settings<'_>, names: &[&'static str]) -> Result<Option<bool>> {
    let mut found = settings.flag(names[0])?;
    for name in &names[1..] {
        found = found.or(unlisted_flag(settings, name)?);
    }
    Ok(found)
}

/// Reads a flag of another driver, which may have Python's spelling.
fn unlisted_flag(settings: &mut Settings<'_>, name: &'static str) -> Result<Option<bool>> {
    match settings.unlisted(name).map(str::to_ascii_lowercase).as_deref() {
        None => Ok(None),
        Some("true" | "1") => Ok(Some(true)),
        Some("false" | "0") => Ok(Some(false)),
        Some(_) => Err(settings.invalid(format!("invalid value for option {name:?}: expected true or false"))),
    }
}
