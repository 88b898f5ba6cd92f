use std::env;
use std::path::{Path, PathBuf};

use lock_core::{Address, Password, Result, Tls, read_files};
use lock_net::Certificates;
use lock_net::http::Endpoint;

use super::kubeconfig;
use super::server::{Access, FILE_REFRESH, invalid};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Where the cluster is configured. The URL alone selects it: a fallback to another cluster would give two holders.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Pod { tls: Tls, token: Option<Password> },
    Url { server: Endpoint, tls: Tls, token: Option<Password> },
    Kubeconfig { file: Option<PathBuf>, context: Option<String> },
}

impl Source {
    /// Reads the current credentials. Later calls keep the context of the first.
    pub(crate) async fn load(&mut self) -> Result<Access> {
        match self.clone() {
            Self::Url { server, tls, token } => read(server, tls, token).await,
            Self::Pod { tls, token } => {
                let directory = Path::new(SERVICE_ACCOUNT);
                let tls = if tls.ca().is_some() { tls } else { tls.with_ca(directory.join("ca.crt")) };
                let token = token.unwrap_or_else(|| Password::InFile(directory.join("token")));
                let access = read(pod_server()?, tls, Some(token)).await;
                access
                    .map_err(|error| error.in_context("the pod has no credentials (see automountServiceAccountToken)"))
            }
            Self::Kubeconfig { file, context } => {
                let (context, access) = kubeconfig::load(file.clone(), context).await?;
                *self = Self::Kubeconfig { file, context: Some(context) };
                Ok(access)
            }
        }
    }
}

fn pod_server() -> Result<Endpoint> {
    let host = env::var("KUBERNETES_SERVICE_HOST").ok().filter(|host| !host.is_empty());
    let port = env::var("KUBERNETES_SERVICE_PORT").ok().and_then(|port| port.parse().ok());
    let message = "not running in a pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set; to use a \
                   kubeconfig, add ?context=NAME to the URL";
    format!("https://{}", Address::from(host.zip(port).ok_or_else(|| invalid(message))?)).parse()
}

async fn read(server: Endpoint, tls: Tls, token: Option<Password>) -> Result<Access> {
    let token = match token {
        Some(Password::Provider(provider)) => Some(Password::Given(provider.fetch().await?.password)),
        token => token,
    };
    read_files(move || {
        let token = token.as_ref().map(Password::read).transpose()?;
        Ok(Access { server, certificates: Certificates::read(&tls)?, tls, token, refresh_after: FILE_REFRESH })
    })
    .await
}
