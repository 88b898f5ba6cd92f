use std::env;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::{LockUrl, Result, Settings};
use lock_net::http::Endpoint;
use lock_net::{HAS_TLS, tls_settings};

use crate::access::Source;
use crate::names::is_dns_label;

/// The cluster and namespace of a [`KubernetesBackend`](crate::KubernetesBackend), and its options.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KubernetesConfig {
    pub(crate) namespace: String,
    pub(crate) source: Source,
    /// The server of an enclosing lockctl. The kubeconfig must still name it.
    pub(crate) expected_server: Option<Endpoint>,
    pub(crate) clock_skew: Duration,
}

impl KubernetesConfig {
    /// Parses `kubernetes://NAMESPACE` and its options. It reads no file and no environment variable.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the namespace or an option is invalid.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let namespace = match (settings.hosts(), settings.path()) {
            ([host], "" | "/") if host.port().is_none() && is_dns_label(host.name()) => host.name().to_owned(),
            _ => return Err(settings.invalid("expected kubernetes://NAMESPACE, with the namespace in lower case")),
        };
        let source = source(url, &mut settings)?;
        let expected_server = settings.unlisted("expected_server").map(str::parse).transpose()?;
        let clock_skew = lock_record::clock_skew(&mut settings, Duration::from_secs(1))?;
        if url.options().any(|(name, _)| name == "token") {
            return Err(settings.invalid("unknown option \"token\"; put it in a file, and set password_file"));
        }
        settings.refuse_lock_delay("remove it: Kubernetes keeps its Leases across a restart")?;
        settings.finish()?;
        Ok(Self { namespace, source, expected_server, clock_skew })
    }
}

fn source(url: &LockUrl, settings: &mut Settings<'_>) -> Result<Source> {
    // An unset variable in a template must not select another cluster.
    if url.options().any(|(name, value)| ["context", "kubeconfig"].contains(&name) && value.is_empty()) {
        return Err(settings.invalid("context and kubeconfig must not be empty"));
    }
    let context = settings.text("context").map(str::to_owned);
    let mut files = Vec::from_iter(settings.text("kubeconfig").map(PathBuf::from));
    if let Some(list) = settings.unlisted("kubeconfig_list") {
        files.extend(env::split_paths(list));
    }
    let server = settings.parse::<Endpoint>("server", "https://HOST[:PORT][/PATH]")?;
    let token = settings.password_or_file()?;
    let tls = if HAS_TLS { tls_settings(settings)? } else { settings.tls()? };
    let is_tls_option = |name: &str| ["ca", "cert"].contains(&name) || name.starts_with("tls_");
    let needs_tls = token.is_some() || url.options().any(|(name, _)| is_tls_option(name));
    if context.is_some() || !files.is_empty() {
        if server.is_some() || needs_tls {
            return Err(settings.invalid("a kubeconfig cannot be combined with server, credentials or TLS options"));
        }
        return Ok(Source::Kubeconfig { files, context });
    }
    match server {
        Some(server) if needs_tls && !server.has_tls => {
            Err(settings.invalid("credentials and TLS options require a server with https://"))
        }
        Some(server) => Ok(Source::Url { server, tls, token }),
        None => Ok(Source::Pod { tls, token }),
    }
}
