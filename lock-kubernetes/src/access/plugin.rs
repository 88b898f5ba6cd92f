//! Runs the credential plugin of a kubeconfig, such as `aws eks get-token`.
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use lock_core::internal::show_path;
use lock_core::{Clock, ErrorKind, Result, Secret};
use lock_net::Pem;
use lock_net::http::Programs;
use serde::Deserialize;
use serde_json::{Value, json};

use super::cluster_access::{Access, Authorization, invalid};

/// The lifetime that is assumed for credentials without an expiry. They are refreshed earlier if the server responds
/// with 401.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60 * 60);

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plugin {
    api_version: String,
    command: PathBuf,
    args: Option<Vec<Option<String>>>,
    env: Option<Vec<Variable>>,
    install_hint: Option<String>,
    interactive_mode: Option<String>,
    #[serde(skip)]
    cluster: Option<Value>,
}

#[derive(Clone, Deserialize)]
struct Variable {
    name: String,
    value: Option<String>,
}

impl Plugin {
    pub(super) fn new(exec: &Value, kubeconfig: &Path, cluster: Value) -> Result<Self> {
        let mut plugin = Self::deserialize(exec).map_err(|_| {
            invalid("invalid exec in the kubeconfig: expected strings in apiVersion, command, args and env")
        })?;
        // A relative path is resolved against the kubeconfig's directory, but a bare name is looked up in `PATH`.
        let is_path = plugin.command.components().count() > 1;
        if is_path && let Some(directory) = kubeconfig.parent() {
            plugin.command = directory.join(&plugin.command);
        }
        if exec["provideClusterInfo"] == true {
            plugin.cluster = Some(cluster);
        }
        Ok(plugin)
    }

    /// Adds the plugin's token or certificate to `access`.
    pub(super) async fn authenticate(&self, access: &mut Access, programs: &Programs) -> Result<()> {
        let name = format!("the credential plugin {}", show_path(&self.command));
        let output = self.run(&name, programs).await?;

        let field = |key: &str| output["status"][key].as_str().filter(|text| !text.is_empty());
        let pem = |text: &str| Pem { text: Secret::new(text), origin: format!("from {name}") };
        access.authorization = field("token").map(|token| Authorization::Bearer(Secret::new(token)));
        access.certificates.identity = match (field("clientCertificateData"), field("clientKeyData")) {
            (Some(certificate), Some(key)) => Some((pem(certificate), pem(key))),
            _ => None,
        };
        if !access.has_credentials() {
            return Err(invalid(format!("{name} printed no ExecCredential with a token or a certificate")));
        }

        let expiry = field("expirationTimestamp").and_then(|time| humantime::parse_rfc3339(time).ok());
        let lifetime = match expiry {
            Some(expiry) => expiry.duration_since(Clock::wall()).unwrap_or_default(),
            None => DEFAULT_LIFETIME,
        };
        // Refresh after 80 % of the lifetime, so that the refresh has time to finish before the credentials expire.
        access.refresh_after = lifetime.min(DEFAULT_LIFETIME) / 5 * 4;
        Ok(())
    }

    async fn run(&self, name: &str, programs: &Programs) -> Result<Value> {
        let mode = self.interactive_mode.as_deref();
        if mode == Some("Always") && !io::stdin().is_terminal() {
            return Err(invalid("the credential plugin requires a terminal (interactiveMode: Always)"));
        }
        let is_interactive = mode != Some("Never") && programs.has_terminal();
        let spec = json!({ "interactive": is_interactive, "cluster": self.cluster });
        let request = json!({ "apiVersion": self.api_version, "kind": "ExecCredential", "spec": spec });

        let mut command = Command::new(&self.command);
        command.args(self.args.iter().flatten().map(|argument| argument.as_deref().unwrap_or_default()));
        for variable in self.env.as_deref().unwrap_or_default() {
            command.env(&variable.name, variable.value.as_deref().unwrap_or_default());
        }
        command.env("KUBERNETES_EXEC_INFO", request.to_string());

        programs.run(name, command, is_interactive).await.map_err(|error| match &self.install_hint {
            Some(hint) if error.kind() == ErrorKind::InvalidConfig => invalid(format!("{error}; {}", hint.trim())),
            _ => error,
        })
    }
}
