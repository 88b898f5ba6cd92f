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

/// The lifetime that is assumed for credentials without an expiry. A 401 replaces them earlier.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60 * 60);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plugin {
    api_version: String,
    command: PathBuf,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
    install_hint: Option<String>,
    interactive_mode: Option<String>,
    #[serde(skip)]
    cluster: Option<Value>,
}

#[derive(Deserialize)]
struct Variable {
    name: String,
    value: Option<String>,
}

impl Plugin {
    pub(super) fn new(exec: &Value, kubeconfig: &Path, cluster: Value) -> Result<Self> {
        let mut plugin = Self::deserialize(exec).map_err(|_| {
            invalid("invalid exec in the kubeconfig: expected strings in apiVersion, command, args and env")
        })?;
        if let Some(directory) = kubeconfig.parent().filter(|_| plugin.command.components().count() > 1) {
            plugin.command = directory.join(&plugin.command);
        }
        plugin.cluster = (exec["provideClusterInfo"] == true).then_some(cluster);
        Ok(plugin)
    }

    /// Adds the plugin's token or certificate to `access`.
    pub(super) async fn authenticate(&self, access: &mut Access, programs: &Programs) -> Result<()> {
        let name = format!("the credential plugin {}", show_path(&self.command));
        let output = self.run(&name, programs).await?;
        let field = |name: &str| output["status"][name].as_str().filter(|text| !text.is_empty());
        let pem = |text: &str| Pem { text: Secret::new(text), origin: format!("from {name}") };
        access.authorization = field("token").map(|token| Authorization::Bearer(Secret::new(token)));
        access.certificates.identity = field("clientCertificateData").map(pem).zip(field("clientKeyData").map(pem));
        if !access.has_credentials() {
            return Err(invalid(format!("{name} printed no ExecCredential with a token or a certificate")));
        }
        let expiry = field("expirationTimestamp").and_then(|time| humantime::parse_rfc3339(time).ok());
        let lifetime = expiry.map_or(DEFAULT_LIFETIME, |time| time.duration_since(Clock::wall()).unwrap_or_default());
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
        let variables = self.env.iter().flatten().map(|entry| (&entry.name, entry.value.as_deref().unwrap_or("")));
        let mut command = Command::new(&self.command);
        command.args(self.args.iter().flatten()).envs(variables).env("KUBERNETES_EXEC_INFO", request.to_string());
        programs.run(name, command, is_interactive).await.map_err(|error| match &self.install_hint {
            Some(hint) if error.kind() == ErrorKind::InvalidConfig => invalid(format!("{error}; {}", hint.trim())),
            _ => error,
        })
    }
}
