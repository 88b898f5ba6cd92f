//! Reads the TLS options of a URL, in the spellings of MySQL's drivers.
//!
//! Only an explicit opt-out may lower what another option verifies. lock-cli's test `tls_pairs` checks that for each
//! name and value that this file has as a string literal, so define every spelling here.
use lock_core::{LockUrl, Result, Settings, Tls};
use lock_net::check_tls;

use crate::tls_policy::{Mode, TlsPolicy};

const CONTRADICTION: &str = "ssl-mode contradicts the other TLS options";

pub(crate) fn policy(url: &LockUrl, settings: &mut Settings<'_>) -> Result<TlsPolicy> {
    let options = TlsOptions::read(url, settings)?;
    let mode = options.effective_mode().map_err(|reason| settings.invalid(reason))?;
    if mode >= Mode::Required {
        check_tls(&options.files)?;
    }
    let tls = if mode >= Mode::VerifyCa { options.files } else { options.files.without_verification() };
    Ok(TlsPolicy { mode, settings: tls })
}

/// The options as the URL states them, before they are checked against each other. A field is `None` if the URL does
/// not set that option.
struct TlsOptions {
    mode: Option<Mode>,
    verifies: Option<bool>,
    verifies_name: Option<bool>,
    /// Whether the CA file is given as `ca` or `ssl_ca`. These two spellings imply that the host name is verified too,
    /// whereas the other spellings imply only `VERIFY_CA`.
    ca_implies_name: bool,
    /// Whether a CA file applies even if `verifies` is false. That is so for Ruby's `sslverify`, with which MySQL's C
    /// library skips only the host name.
    ca_always_applies: bool,
    files: Tls,
}

impl TlsOptions {
    fn read(url: &LockUrl, settings: &mut Settings<'_>) -> Result<Self> {
        let files = files(settings)?;
        let ca_implies_name = settings.unlisted("ca").is_some() || settings.unlisted("ssl_ca").is_some();
        let verifies_chain = aliased_flag(settings, "tls_verify", &["ssl_verify_cert", "verify_ca"])?;
        let mut verifies = verifies_chain.or(unlisted_flag(settings, "sslverify")?);
        // With this option, mysql_async verifies the server by default.
        if unlisted_flag(settings, "require_ssl")? == Some(true) {
            verifies = verifies.or(Some(true));
        }
        Ok(Self {
            mode: stated_mode(url, settings, verifies)?,
            verifies,
            verifies_name: verifies_name(settings)?,
            ca_implies_name,
            ca_always_applies: verifies_chain.is_none(),
            files,
        })
    }

    /// Returns the mode that the options select together. The first rule that applies decides.
    fn effective_mode(&self) -> Result<Mode, &'static str> {
        if self.is_contradictory() {
            return Err(CONTRADICTION);
        }
        let has_ca = self.files.ca().is_some();
        let mode = if self.mode == Some(Mode::Disabled) {
            Mode::Disabled
        } else if self.verifies == Some(false) {
            if has_ca && self.ca_always_applies { Mode::VerifyCa } else { Mode::Required }
        } else if self.verifies_name == Some(false) && (has_ca || self.requests_verification()) {
            Mode::VerifyCa
        } else if self.requests_verification() || self.files.server_name().is_some() {
            Mode::VerifyIdentity
        } else {
            self.mode_without_flags()
        };
        if mode == Mode::VerifyCa && !has_ca {
            return Err("VERIFY_CA requires ca=");
        }
        Ok(mode)
    }

    /// Returns whether one option turns off something that another one needs.
    fn is_contradictory(&self) -> bool {
        let has_server_name = self.files.server_name().is_some();
        if self.mode == Some(Mode::Disabled) {
            let has_files = self.files.ca().is_some() || self.files.identity().is_some();
            return has_files || has_server_name || self.requests_verification();
        }
        if self.verifies == Some(false) {
            return matches!(self.mode, Some(Mode::VerifyCa | Mode::VerifyIdentity)) || self.requests_verification();
        }
        if self.verifies_name == Some(false) {
            return has_server_name || self.mode == Some(Mode::VerifyIdentity);
        }
        false
    }

    fn requests_verification(&self) -> bool {
        self.verifies == Some(true) || self.verifies_name == Some(true)
    }

    /// Returns the mode that follows from `ssl-mode` and the files alone.
    fn mode_without_flags(&self) -> Mode {
        if let Some(mode @ (Mode::VerifyCa | Mode::VerifyIdentity)) = self.mode {
            return mode;
        }
        // A CA file turns verification on, even with a weaker `ssl-mode`.
        if self.ca_implies_name {
            return Mode::VerifyIdentity;
        }
        if self.files.ca().is_some() {
            return Mode::VerifyCa;
        }
        let default = if self.files.identity().is_some() { Mode::Required } else { Mode::Preferred };
        self.mode.unwrap_or(default)
    }
}

/// Reads the flags with which Python's drivers and mysql_async control the verification of the host name. If any is
/// true, the name is verified. All are ignored if `tls_verify` is set.
fn verifies_name(settings: &mut Settings<'_>) -> Result<Option<bool>> {
    let mut verifies = None;
    for name in ["ssl_check_hostname", "ssl_verify_identity", "verify_identity"] {
        verifies = verifies.max(unlisted_flag(settings, name)?);
    }
    Ok(if settings.unlisted("tls_verify").is_some() { None } else { verifies })
}

fn files(settings: &mut Settings<'_>) -> Result<Tls> {
    let mut ca = settings.aliased(&["ca", "ssl-ca", "ssl_ca", "sslca", "serverSslCert"])?;
    let certificate = settings.aliased(&["cert", "ssl-cert", "ssl_cert", "sslcert"])?;
    let key = settings.aliased(&["key", "ssl-key", "ssl_key", "sslkey"])?;
    let mut tls = Tls::new();
    match (certificate, key) {
        (Some(certificate), Some(key)) => tls = tls.with_identity(certificate, key),
        // In Prisma, `sslcert` is the server's certificate.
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

/// Returns the mode that `ssl-mode` and JDBC's older options state together. `verifies` is the value of `tls_verify`
/// and its equivalents.
fn stated_mode(url: &LockUrl, settings: &mut Settings<'_>, verifies: Option<bool>) -> Result<Option<Mode>> {
    let value = settings.aliased(&["ssl-mode", "ssl_mode", "sslmode", "sslMode", "ssl", "tls", "sslaccept"])?;
    let named = named_mode(settings, value)?;
    let older = jdbc_mode(url, settings, verifies)?;

    // The stronger mode applies, unless the named one is an opt-out, or is Connector/J's replacement for its older
    // options. MariaDB's driver allows neither exception.
    let only_requests_tls =
        value.is_some_and(|value| ["preferred", "prefer", "required", "require"].contains(&normalize(value).as_str()));
    let is_exception = !only_requests_tls || settings.unlisted("sslMode").is_some();
    Ok(if is_exception && url.scheme() != "jdbc+mariadb" { named.or(older) } else { named.max(older) })
}

fn named_mode(settings: &mut Settings<'_>, value: Option<&str>) -> Result<Option<Mode>> {
    let is_disabled = unlisted_flag(settings, "ssl_disabled")? == Some(true);
    match value {
        Some(_) if is_disabled => Err(settings.invalid("both ssl-mode= and ssl_disabled= are set; keep one of them")),
        Some(value) => parse_mode(settings, value).map(Some),
        None if is_disabled => Ok(Some(Mode::Disabled)),
        None => Ok(None),
    }
}

/// Reads the options that JDBC's drivers had before `sslMode` was introduced.
fn jdbc_mode(url: &LockUrl, settings: &mut Settings<'_>, verifies: Option<bool>) -> Result<Option<Mode>> {
    let use_ssl = settings.unlisted("useSSL").or_else(|| settings.unlisted("useSsl"));
    let trusts_any_certificate = unlisted_flag(settings, "trustServerCertificate")?;
    let is_required = unlisted_flag(settings, "requireSSL")? == Some(true) || trusts_any_certificate == Some(false);
    let verifies_certificate =
        unlisted_flag(settings, "verifyServerCertificate")?.or(trusts_any_certificate.map(|trusts| !trusts));
    let mut mode = use_ssl.map(|value| parse_mode(settings, value)).transpose()?;

    if mode == Some(Mode::Disabled) {
        return Ok(mode);
    }
    if verifies_certificate == Some(true) {
        return Ok(Some(Mode::VerifyIdentity));
    }
    // `parse_mode` turns `useSSL=true` into `VerifyIdentity`, as MariaDB's driver does. Connector/J does not verify the
    // server for this option, and MariaDB's driver does not know `verifyServerCertificate`.
    let driver_skips_verification = match url.scheme() {
        "jdbc+mysql" => true,
        "jdbc+mariadb" => trusts_any_certificate == Some(true),
        _ => verifies_certificate == Some(false),
    };
    if mode == Some(Mode::VerifyIdentity) && (driver_skips_verification || verifies == Some(false)) {
        mode = Some(Mode::Required);
    }
    Ok(if is_required { mode.max(Some(Mode::Required)) } else { mode })
}

fn normalize(mode: &str) -> String {
    mode.to_ascii_lowercase().replace(['-', '_', ' ', '"'], "")
}

fn parse_mode(settings: &Settings<'_>, value: &str) -> Result<Mode> {
    Ok(match normalize(value).as_str() {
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

/// Reads the flag `name`, and then its aliases in other drivers. The first one that is set decides.
pub(crate) fn aliased_flag(
    settings: &mut Settings<'_>,
    name: &'static str,
    aliases: &[&'static str],
) -> Result<Option<bool>> {
    let mut found = settings.flag(name)?;
    for alias in aliases {
        let value = unlisted_flag(settings, alias)?;
        found = found.or(value);
    }
    Ok(found)
}

/// Reads a flag of another driver. The value's case is ignored, since Python writes `True` and `False`.
fn unlisted_flag(settings: &mut Settings<'_>, name: &'static str) -> Result<Option<bool>> {
    match settings.unlisted(name).map(str::to_ascii_lowercase).as_deref() {
        None => Ok(None),
        Some("true" | "1") => Ok(Some(true)),
        Some("false" | "0") => Ok(Some(false)),
        Some(_) => Err(settings.invalid(format!("invalid value for option {name:?}: expected true or false"))),
    }
}
