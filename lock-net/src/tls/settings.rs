//! The URL options for TLS.
use lock_core::{Finding, Result, Settings, Tls};

use super::TlsClient;

/// Whether this build supports TLS.
pub const HAS_TLS: bool = cfg!(feature = "_tls");

/// Returns whether a URL's scheme asks for TLS. A backend's `from_url` accepts any scheme, so this also knows those of
/// the other backends and of other clients.
pub fn is_tls_scheme(scheme: &str) -> bool {
    const NAMES: [&str; 9] = ["etcds", "grpcs", "https", "rediss", "redlocks", "ssl", "tls", "valkeys", "zookeepers"];
    scheme.split('+').any(|part| NAMES.contains(&part))
}

/// Validates settings that do not come from [`tls_settings`].
///
/// # Errors
///
/// `InvalidConfig` for an invalid server name, or in a build without TLS.
pub fn check_tls(tls: &Tls) -> Result<()> {
    TlsClient::check(tls)
}

/// Reads `ca`, `cert`, `key`, `tls_server_name` and `tls_verify`.
///
/// # Errors
///
/// `InvalidConfig` for an invalid value, or in a build without TLS.
pub fn tls_settings(settings: &mut Settings<'_>) -> Result<Tls> {
    let mut tls = settings.tls()?;
    if let Some(name) = settings.text("tls_server_name") {
        tls = tls.with_server_name(name);
    }
    if settings.flag("tls_verify")? == Some(false) {
        tls = tls.without_verification();
    }
    TlsClient::check(&tls)?;
    Ok(tls)
}

/// Returns the settings after a call of `with_tls(tls)`. A setter must not make the client trust more servers by
/// accident, so the CA file and the server name of the `earlier` settings still apply, unless `tls` has its own or
/// turns verification off.
pub fn merge_tls(earlier: Option<&Tls>, mut tls: Tls) -> Tls {
    let Some(earlier) = earlier else { return tls };
    if !tls.verifies_server() {
        return tls;
    }
    if let (None, Some(file)) = (tls.ca(), earlier.ca()) {
        tls = tls.with_ca(file);
    }
    if let (None, Some(name)) = (tls.server_name(), earlier.server_name()) {
        tls = tls.with_server_name(name);
    }
    tls
}

/// Returns the preflight warning if verification is turned off.
pub fn verification_warning(tls: Option<&Tls>) -> Option<Finding> {
    if tls?.verifies_server() {
        return None;
    }
    Some(Finding::warning(
        "tls",
        "the server's certificate is not verified",
        "an attacker on the network can read the credentials and grant any lock",
        "turn verification on, with ca= for a private or self-signed certificate and tls_server_name= for its name",
    ))
}
