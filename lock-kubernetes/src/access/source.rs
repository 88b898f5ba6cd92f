use std::env;
use std::path::PathBuf;

use lock_core::{Address, Password, ResolvedOptions, Result, Tls, read_files};
use lock_net::Certificates;
use lock_net::http::{Endpoint, Programs};

use super::cluster_access::{Access, invalid};
use super::kubeconfig::{self, Context};
use super::settings::{Issuer, Settings};

const POD_CA: &str = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt";
const POD_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Where the cluster's address and credentials come from. Only the URL selects the source, and there is no fallback to
/// another source: it could lead to another cluster, and so to two concurrent holders.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Pod(Security),
    Url {
        server: Endpoint,
        security: Security,
    },
    /// If `files` is empty, the client reads the files in `KUBECONFIG`, or else `~/.kube/config`.
    Kubeconfig {
        files: Vec<PathBuf>,
        context: Option<String>,
    },
}

/// The TLS settings and the bearer token, from the URL or the setters.
#[derive(Clone, Debug)]
pub(crate) struct Security {
    pub(crate) tls: Tls,
    pub(crate) token: Option<Password>,
}

impl Source {
    /// Returns the settings that `with_tls` and `with_login` replace. If this source cannot use them, returns the text
    /// of an error message, to which the caller prepends the setter's name.
    pub(crate) fn security_mut(&mut self) -> Result<&mut Security, &'static str> {
        match self {
            Self::Kubeconfig { .. } => Err("cannot be combined with a kubeconfig; use server= in the URL instead"),
            Self::Url { server, .. } if !server.has_tls => Err("requires a server with https://"),
            Self::Url { security, .. } | Self::Pod(security) => Ok(security),
        }
    }

    /// Reads the settings, unless there are `earlier` ones, and gets the current credentials for them. The first
    /// successful call pins the kubeconfig files and the context, and later calls reuse them.
    pub(crate) async fn load(&mut self, earlier: Option<&Settings>, programs: &Programs) -> Result<(Settings, Access)> {
        if let Some(settings) = earlier {
            return authenticated(settings.clone(), programs).await;
        }
        match self.clone() {
            Self::Url { server, security } => read(server, security, programs).await,
            Self::Pod(Security { tls, token }) => {
                let tls = if tls.ca().is_some() { tls } else { tls.with_ca(POD_CA) };
                let token = token.unwrap_or_else(|| Password::InFile(POD_TOKEN.into()));
                let loaded = read(pod_server()?, Security { tls, token: Some(token) }, programs).await;
                loaded
                    .map_err(|error| error.in_context("the pod has no credentials (see automountServiceAccountToken)"))
            }
            Self::Kubeconfig { mut files, context } => {
                if files.is_empty() {
                    files = read_files(kubeconfig::default_files).await?;
                }
                let paths = files.clone();
                let Context { name, settings } = read_files(move || kubeconfig::read(paths, context)).await?;
                let loaded = authenticated(settings, programs).await?;
                *self = Self::Kubeconfig { files, context: Some(name) };
                Ok(loaded)
            }
        }
    }

    /// Returns the URL options with which another process reaches the same API server. `server` is the one that
    /// [`load`](Self::load) has returned.
    pub(crate) fn resolved_options(&self, server: &Endpoint) -> ResolvedOptions {
        let mut resolved = ResolvedOptions::default();
        match self {
            Self::Url { .. } => {}
            Self::Pod(Security { tls, token }) => {
                resolved.for_lockctl.push(("server", server.to_string()));
                if tls.ca().is_none() {
                    resolved.for_lockctl.push(("ca", POD_CA.to_owned()));
                }
                if token.is_none() {
                    resolved.for_lockctl.push(("password_file", POD_TOKEN.to_owned()));
                }
            }
            Self::Kubeconfig { files, context } => {
                if let Some(name) = context {
                    resolved.for_any_client.push(("context", name.clone()));
                }
                // With `expected_server`, a nested lockctl fails instead of using another cluster. That could otherwise
                // happen if a kubeconfig is overwritten, or if its path cannot be written in an option.
                resolved.for_lockctl.push(("expected_server", server.to_string()));
                if let [file] = &files[..] {
                    if let Some(path) = file.to_str() {
                        resolved.for_any_client.push(("kubeconfig", path.to_owned()));
                    }
                } else if let Ok(joined) = env::join_paths(files)
                    && let Some(list) = joined.to_str()
                {
                    resolved.for_lockctl.push(("kubeconfig_list", list.to_owned()));
                }
            }
        }
        resolved
    }
}

fn pod_server() -> Result<Endpoint> {
    let host = env::var("KUBERNETES_SERVICE_HOST").ok().filter(|host| !host.is_empty());
    let port = env::var("KUBERNETES_SERVICE_PORT").ok().and_then(|port| port.parse().ok());
    let (Some(host), Some(port)) = (host, port) else {
        let message = "not running in a pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set; to use a \
                       kubeconfig, add ?context=NAME to the URL";
        return Err(invalid(message));
    };
    format!("https://{}", Address { host, port }).parse()
}

async fn read(server: Endpoint, security: Security, programs: &Programs) -> Result<(Settings, Access)> {
    let Security { tls, token } = security;
    let read_access = move || Ok(Access { certificates: Certificates::read(&tls)?, tls, ..Access::anonymous(server) });
    let settings = Settings { access: read_files(read_access).await?, issuer: token.map(Issuer::Token) };
    authenticated(settings, programs).await
}

async fn authenticated(settings: Settings, programs: &Programs) -> Result<(Settings, Access)> {
    let access = settings.authenticate(programs).await?;
    Ok((settings, access))
}
