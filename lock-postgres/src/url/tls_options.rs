//! Reads libpq's TLS options, and also the TLS options of the other fencelock backends.
//!
//! A URL can state its mode with `sslmode` or `ssl`, and imply one with options such as `ca` and `tls_verify`. If it
//! does both, the two must agree.
use lock_core::{Result, Settings, Tls};
use lock_net::check_tls;
use tokio_postgres::config::{ChannelBinding, SslNegotiation};

use super::option_values::{choice, either};
use crate::tls::TlsPolicy;

const MODES: [&str; 7] = ["disable", "allow", "prefer", "require", "no-verify", "verify-ca", "verify-full"];

/// The value of `sslrootcert` or `ca` that selects the system's root certificates instead of a file.
const SYSTEM_ROOTS: &str = "system";

pub(super) fn read(settings: &mut Settings<'_>) -> Result<TlsPolicy> {
    let sslmode = choice(settings, "sslmode", &MODES)?;
    let stated_mode = read_switch(settings, sslmode)?;
    let verification = Verification::read(settings)?;
    let tls = verification.apply_to(read_identity(settings)?);

    let mode = reconcile(settings, stated_mode, &verification)?;
    let has_roots = verification.roots.is_some();
    let mut policy = policy_for(mode.unwrap_or("prefer"), tls, has_roots);
    if let Some(tls) = &policy.settings {
        check_tls(tls)?;
    }
    let has_only_switch = sslmode.is_none() && mode == Some("require");
    policy.has_mode = mode.is_some() && !has_only_switch;
    policy.has_roots = has_roots || mode == Some("no-verify");

    policy.channel_binding = match choice(settings, "channel_binding", &["disable", "prefer", "require"])? {
        None => None,
        Some("disable") => Some(ChannelBinding::Disable),
        Some("require") => Some(ChannelBinding::Require),
        Some(_) => Some(ChannelBinding::Prefer),
    };
    let negotiation = choice(settings, "sslnegotiation", &["postgres", "direct"])?;
    if negotiation == Some("direct") {
        if !policy.is_required {
            return Err(settings.invalid("sslnegotiation=direct requires sslmode=require or stronger"));
        }
        policy.negotiation = SslNegotiation::Direct;
    }
    Ok(policy)
}

/// Reads the switch `ssl` of other drivers, and combines it with the `mode` of `sslmode`.
fn read_switch<'a>(settings: &mut Settings<'a>, mode: Option<&'a str>) -> Result<Option<&'a str>> {
    let Some(switch) = choice(settings, "ssl", &["true", "1", "require", "false", "0"])? else { return Ok(mode) };
    let switch_requires_tls = !matches!(switch, "false" | "0");
    let Some(mode) = mode else {
        return Ok(Some(if switch_requires_tls { "require" } else { "disable" }));
    };
    let mode_requires_tls = !matches!(mode, "disable" | "allow" | "prefer");
    if mode_requires_tls != switch_requires_tls {
        return Err(settings.invalid("ssl= contradicts sslmode=; keep one of them"));
    }
    Ok(Some(mode))
}

/// Returns settings with the client certificate, if the URL has one.
fn read_identity(settings: &mut Settings<'_>) -> Result<Tls> {
    let certificate = settings.text("cert");
    let key = settings.text("key");
    let certificate = either(settings, "cert=", certificate, "sslcert")?;
    let key = either(settings, "key=", key, "sslkey")?;
    match (certificate, key) {
        (Some(certificate), Some(key)) => Ok(Tls::new().with_identity(certificate, key)),
        (None, None) => Ok(Tls::new()),
        _ => Err(settings.invalid("the options \"sslcert\" and \"sslkey\" must be set together")),
    }
}

/// The options that say how the server's certificate is verified.
struct Verification<'a> {
    tls_verify: Option<bool>,
    server_name: Option<&'a str>,
    /// The trusted certificates, from `ca` or from libpq's `sslrootcert`.
    roots: Option<&'a str>,
    /// Unlike `sslrootcert`, `ca` implies that the name is verified too, as on the other backends.
    has_ca_option: bool,
}

impl<'a> Verification<'a> {
    fn read(settings: &mut Settings<'a>) -> Result<Self> {
        let tls_verify = settings.flag("tls_verify")?;
        let server_name = settings.text("tls_server_name");
        let ca = settings.text("ca");
        let roots = either(settings, "ca=", ca, "sslrootcert")?;
        Ok(Self { tls_verify, server_name, roots, has_ca_option: ca.is_some() })
    }

    fn apply_to(&self, mut tls: Tls) -> Tls {
        if let Some(file) = self.roots
            && file != SYSTEM_ROOTS
        {
            tls = tls.with_ca(file);
        }
        if let Some(name) = self.server_name {
            tls = tls.with_server_name(name);
        }
        tls
    }

    fn implied_mode(&self) -> Option<&'static str> {
        if self.tls_verify == Some(false) {
            Some("no-verify")
        } else if self.has_ca_option || self.needs_name_check() {
            Some("verify-full")
        } else {
            None
        }
    }

    /// Whether an option makes sense only if the server's name is verified.
    fn needs_name_check(&self) -> bool {
        self.tls_verify == Some(true) || self.server_name.is_some() || self.roots == Some(SYSTEM_ROOTS)
    }
}

/// Combines the stated mode with the implied one. Returns `None` if the URL has neither.
fn reconcile<'a>(
    settings: &Settings<'_>,
    stated: Option<&'a str>,
    verification: &Verification<'_>,
) -> Result<Option<&'a str>> {
    let Some(implied) = verification.implied_mode() else { return Ok(stated) };
    match stated {
        // `require` does not say what is verified, so the implied mode decides that.
        None | Some("require") => Ok(Some(implied)),
        // With `verify-ca`, the option `ca` only names the trusted certificates.
        Some("verify-ca") if implied == "verify-full" && !verification.needs_name_check() => Ok(stated),
        Some(mode) if mode == implied => Ok(stated),
        Some(mode) => {
            Err(settings.invalid(format!("sslmode={mode} contradicts other TLS options, which mean {implied}")))
        }
    }
}

fn policy_for(mode: &str, tls: Tls, has_roots: bool) -> TlsPolicy {
    match mode {
        "disable" => TlsPolicy::disabled(),
        "verify-full" => TlsPolicy::required(tls),
        "verify-ca" => TlsPolicy { checks_name: false, ..TlsPolicy::required(tls) },
        "no-verify" => TlsPolicy::required(tls.without_verification()),
        // If the URL names trusted certificates, all remaining modes act as `verify-ca`. This differs from libpq for
        // `prefer`: libpq would fall back to plain text, which defeats the verification.
        _ if has_roots => TlsPolicy { checks_name: false, ..TlsPolicy::required(tls) },
        "require" => TlsPolicy::required(tls.without_verification()),
        // The remaining modes are `allow` and `prefer`, in which TLS is optional.
        _ if tls.identity().is_some() => {
            TlsPolicy { is_required: false, ..TlsPolicy::required(tls.without_verification()) }
        }
        _ => TlsPolicy::preferred(),
    }
}
